// `etcd-load CALL CLIENTS DURATION ADDRESS...` drives etcd's API with its Go client, and prints the count as JSON.
// Each client has its own connection and its own keys, and sends a request when it has the last reply.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const keysPerClient = 100

// A range reads the keys of one client, or of this many.
const rangePrefixes = 100

var value = strings.Repeat("x", 100)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func prefixOf(client int) string { return fmt.Sprintf("load/%03d/", client) }

// Only the warm-up writes, so that the measured CPU time is that of the ranges.
func fill(client *clientv3.Client, prefix string) {
	if must(client.Get(context.Background(), prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())).Count == keysPerClient {
		return
	}
	puts := make([]clientv3.Op, keysPerClient)
	for n := range puts {
		puts[n] = clientv3.OpPut(prefix+strconv.Itoa(n), value)
	}
	must(client.Txn(context.Background()).Then(puts...).Commit())
}

func readRange(client *clientv3.Client, prefix string, count int) {
	if found := len(must(client.Get(context.Background(), prefix, clientv3.WithPrefix())).Kvs); found != count {
		log.Fatalf("%s has %d keys instead of %d", prefix, found, count)
	}
}

// Returns the function that sends one request for a key.
func caller(call string, client *clientv3.Client, prefix string) func(key string) {
	ctx := context.Background()
	switch call {
	case "put":
		return func(key string) { must(client.Put(ctx, key, value)) }
	case "get":
		return func(key string) { must(client.Get(ctx, key)) }
	case "range":
		fill(client, prefix)
		return func(string) { readRange(client, prefix, keysPerClient) }
	case "long-range":
		for index := 0; prefix == prefixOf(0) && index < rangePrefixes; index++ {
			fill(client, prefixOf(index))
		}
		return func(string) { readRange(client, "load/", rangePrefixes*keysPerClient) }
	case "watch":
		events := client.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		<-events
		return func(key string) {
			must(client.Put(ctx, key, value))
			if reply := <-events; len(reply.Events) != 1 || string(reply.Events[0].Kv.Key) != key {
				log.Fatalf("the watch has missed %s: %v", key, reply.Err())
			}
		}
	case "lease":
		return func(key string) {
			id := must(client.Grant(ctx, 60)).ID
			must(client.Put(ctx, "leased/"+key, value, clientv3.WithLease(id)))
			must(client.Revoke(ctx, id))
		}
	case "keep-alive":
		id := must(client.Grant(ctx, 60)).ID
		return func(string) { must(client.KeepAliveOnce(ctx, id)) }
	case "two-puts":
		return func(key string) {
			must(client.Txn(ctx).Then(clientv3.OpPut(key+"a", value), clientv3.OpPut(key+"b", value)).Commit())
		}
	case "txn":
		return updater(client, prefix)
	}
	log.Fatalf("there is no call %s", call)
	return nil
}

func updater(client *clientv3.Client, prefix string) func(key string) {
	ctx := context.Background()
	revisions := map[string]int64{}
	for _, entry := range must(client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())).Kvs {
		revisions[string(entry.Key)] = entry.ModRevision
	}
	// This is the update of Kubernetes: write if the key is unchanged, and else read it.
	return func(key string) {
		isUnchanged := clientv3.Compare(clientv3.ModRevision(key), "=", revisions[key])
		reply := must(client.Txn(ctx).If(isUnchanged).Then(clientv3.OpPut(key, value)).Else(clientv3.OpGet(key)).Commit())
		if !reply.Succeeded {
			log.Fatalf("%s has changed", key)
		}
		revisions[key] = reply.Header.Revision
	}
}

func main() {
	clients := must(strconv.Atoi(os.Args[2]))
	duration := must(time.ParseDuration(os.Args[3]))
	addresses := os.Args[4:]
	var operations atomic.Int64
	var running sync.WaitGroup
	var started time.Time
	start := make(chan struct{})
	for index := 0; index < clients; index++ {
		client := must(clientv3.New(clientv3.Config{Endpoints: []string{addresses[index%len(addresses)]}}))
		prefix := prefixOf(index)
		// This connects before the time begins.
		must(client.Get(context.Background(), prefix))
		send := caller(os.Args[1], client, prefix)
		running.Add(1)
		go func() {
			defer running.Done()
			<-start
			for count := 0; time.Since(started) < duration; count++ {
				send(prefix + strconv.Itoa(count%keysPerClient))
				operations.Add(1)
			}
		}()
	}
	started = time.Now()
	close(start)
	running.Wait()
	fmt.Printf(`{"operations":%d,"seconds":%f}`+"\n", operations.Load(), time.Since(started).Seconds())
}
