// Runs the mutex, the election and the STM of etcd's Go client, and the services Lock and Election on the same keys,
// with a watch and a session beside them, until it is killed.
// It prints the name of each recipe that has made progress, and exits if one breaks its promise.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/etcdserver/api/v3lock/v3lockpb"
)

const accounts = 4

func connect() *clientv3.Client {
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            os.Args[1:],
		DialKeepAliveTime:    10 * time.Second,
		DialKeepAliveTimeout: 3 * time.Second,
	})
	if err != nil {
		log.Fatal(err)
	}
	return client
}

func attempt(work func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return work(ctx)
}

func repeat(name string, work func(context.Context) error) {
	for ; ; time.Sleep(50 * time.Millisecond) {
		if err := attempt(work); err == nil {
			fmt.Println(name)
		} else {
			log.Println(name, err)
		}
	}
}

// Each attempt has its own lease, so a request that has timed out and arrives late cannot touch a later attempt.
func withSession(client *clientv3.Client, work func(context.Context, *concurrency.Session) error) func(context.Context) error {
	return func(ctx context.Context) error {
		lease, err := client.Grant(ctx, 600)
		if err != nil {
			return err
		}
		revoke := func(ctx context.Context) error {
			if _, err := client.Revoke(ctx, lease.ID); !errors.Is(err, rpctypes.ErrLeaseNotFound) {
				return err
			}
			return nil
		}
		defer func() {
			for attempt(revoke) != nil {
				time.Sleep(50 * time.Millisecond)
			}
		}()
		session, err := concurrency.NewSession(client, concurrency.WithLease(lease.ID))
		if err != nil {
			return err
		}
		defer session.Orphan()
		return work(ctx, session)
	}
}

// Holds a role for a moment. Its holders must come one at a time, with rising revisions.
type role struct {
	holders  atomic.Int32
	revision atomic.Int64
}

func (r *role) hold(name string, revision int64) {
	if r.holders.Add(1) != 1 || r.revision.Swap(revision) >= revision {
		log.Fatalf("the %s has two holders, or revision %d is not the newest", name, revision)
	}
	time.Sleep(30 * time.Millisecond)
	r.holders.Add(-1)
}

var mutexRole, leaderRole role

func lock(ctx context.Context, session *concurrency.Session) error {
	mutex := concurrency.NewMutex(session, "mutex")
	if err := mutex.Lock(ctx); err != nil {
		return err
	}
	reply, err := session.Client().Txn(ctx).If(mutex.IsOwner()).Then(clientv3.OpPut("guarded", "")).Commit()
	if err != nil {
		return err
	}
	if !reply.Succeeded {
		log.Fatal("the holder of the mutex is not its owner")
	}
	mutexRole.hold("mutex", reply.Header.Revision)
	return mutex.Unlock(ctx)
}

// The same mutex, through the service that clients for Java and Rust use.
func lockByService(ctx context.Context, session *concurrency.Session) error {
	service := v3lockpb.NewLockClient(session.Client().ActiveConnection())
	reply, err := service.Lock(ctx, &v3lockpb.LockRequest{Name: []byte("mutex"), Lease: int64(session.Lease())})
	if err != nil {
		return err
	}
	mutexRole.hold("mutex", reply.Header.Revision)
	_, err = service.Unlock(ctx, &v3lockpb.UnlockRequest{Key: reply.Key})
	return err
}

func campaignByService(ctx context.Context, session *concurrency.Session) error {
	service := v3electionpb.NewElectionClient(session.Client().ActiveConnection())
	name, value := []byte("election"), []byte(fmt.Sprint(session.Lease()))
	won, err := service.Campaign(ctx, &v3electionpb.CampaignRequest{Name: name, Lease: int64(session.Lease())})
	if err != nil {
		return err
	}
	leaderRole.hold("election", won.Leader.Rev)
	if _, err := service.Proclaim(ctx, &v3electionpb.ProclaimRequest{Leader: won.Leader, Value: value}); err != nil {
		return err
	}
	observer, err := service.Observe(ctx, &v3electionpb.LeaderRequest{Name: name})
	if err != nil {
		return err
	}
	leader, err := observer.Recv()
	if err != nil {
		return err
	}
	if string(leader.Kv.Value) != string(value) {
		log.Fatalf("%s has won, but %s leads", value, leader.Kv.Value)
	}
	_, err = service.Resign(ctx, &v3electionpb.ResignRequest{Leader: won.Leader})
	return err
}

func campaign(ctx context.Context, session *concurrency.Session) error {
	election := concurrency.NewElection(session, "election")
	name := fmt.Sprint(session.Lease())
	if err := election.Campaign(ctx, "new"); err != nil {
		return err
	}
	leaderRole.hold("election", election.Rev())
	if err := election.Proclaim(ctx, name); err != nil {
		return err
	}
	leader, err := election.Leader(ctx)
	if err != nil {
		return err
	}
	if string(leader.Kvs[0].Value) != name {
		log.Fatalf("%s has won, but %s leads", name, leader.Kvs[0].Value)
	}
	return election.Resign(ctx)
}

// Moves one unit between two accounts, whose sum must stay zero.
func transfer(ctx context.Context, client *clientv3.Client) error {
	sum := 0
	_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
		sum = 0
		from := rand.Intn(accounts)
		for account := 0; account < accounts; account++ {
			key := fmt.Sprint("account/", account)
			balance, _ := strconv.Atoi(stm.Get(key))
			sum += balance
			if account == from {
				stm.Put(key, strconv.Itoa(balance-1))
			} else if account == (from+1)%accounts {
				stm.Put(key, strconv.Itoa(balance+1))
			}
		}
		return nil
	}, concurrency.WithAbortContext(ctx))
	if err == nil && sum != 0 {
		log.Fatalf("the accounts add up to %d", sum)
	}
	return err
}

// Each transfer must arrive once, in order, and whole.
func watch(client *clientv3.Client, after int64) {
	versions := map[string]int64{}
	for reply := range client.Watch(context.Background(), "account/", clientv3.WithPrefix(), clientv3.WithRev(after+1)) {
		if reply.Err() != nil || len(reply.Events)%2 != 0 {
			log.Fatalf("the watch has %d events, and the error %v", len(reply.Events), reply.Err())
		}
		for _, event := range reply.Events {
			key := string(event.Kv.Key)
			if versions[key]++; event.Kv.Version != versions[key] {
				log.Fatalf("the watch has version %d of %s in place of %d", event.Kv.Version, key, versions[key])
			}
		}
		fmt.Println("watch")
	}
	log.Fatal("the watch has ended")
}

func main() {
	client := connect()
	session, err := concurrency.NewSession(client, concurrency.WithTTL(180))
	if err != nil {
		log.Fatal(err)
	}
	put, err := client.Put(context.Background(), "alive", "", clientv3.WithLease(session.Lease()))
	if err != nil {
		log.Fatal(err)
	}
	go watch(client, put.Header.Revision)
	for worker := 0; worker < 3; worker++ {
		own := connect()
		go repeat("election", withSession(own, campaign))
		go repeat("candidate", withSession(own, campaignByService))
		go repeat("stm", func(ctx context.Context) error { return transfer(ctx, own) })
	}
	for worker := 0; worker < 10; worker++ {
		own := connect()
		go repeat("mutex", withSession(own, lock))
		go repeat("service", withSession(own, lockByService))
	}
	<-session.Done()
	log.Fatal("the session has ended")
}
