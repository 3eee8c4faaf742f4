// `etcd-load put|get|txn CLIENTS DURATION ADDRESS...` drives etcd's API with its Go client, and prints the count as JSON.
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

var value = strings.Repeat("x", 100)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

// Returns the function that sends one request for a key.
func caller(call string, client *clientv3.Client, prefix string) func(key string) {
	ctx := context.Background()
	switch call {
	case "put":
		return func(key string) { must(client.Put(ctx, key, value)) }
	case "get":
		return func(key string) { must(client.Get(ctx, key)) }
	}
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
		prefix := fmt.Sprintf("load/%03d/", index)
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
