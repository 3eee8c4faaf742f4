"""Locks, counts, watches and keeps a lease with python-etcd3, until it is killed. Exits if a promise is broken."""
import os
import sys
import threading
import time

import etcd3
import grpc

host, port = sys.argv[1].split(":")
login = dict(zip(["ca_cert", "user", "password"], sys.argv[2:]))
# The package has one address, and gRPC would wait ever longer before it connects again.
options = [("grpc.max_reconnect_backoff_ms", 1000), ("grpc.enable_http_proxy", 0)]
client = etcd3.client(host, int(port), timeout=5, grpc_options=options, **login)
lease = client.lease(180)
first = client.put("app/alive", "yes", lease).header.revision
client.put("app/count", "0")


def check(holds, promise):
    if not holds:
        print("broken:", promise, file=sys.stderr, flush=True)
        os._exit(1)


def repeat(work):
    while True:
        try:
            work()
        except (etcd3.Etcd3Exception, grpc.RpcError) as error:
            print(work.__name__, repr(error), file=sys.stderr, flush=True)
        time.sleep(0.05)


def count():
    check(lease.refresh()[0].TTL == 180 and client.get("app/alive")[0] == b"yes", "the lease lasts")
    lock = client.lock("count", ttl=5)
    if lock.acquire(timeout=0):
        value = client.get("app/count")[0]
        client.replace("app/count", value, str(int(value) + 1))
        lock.release()
        sys.stdout.write("count\n")


seen = {"revision": first, "count": -1}


def watch():
    """The package ends a watch with its connection, so a program resumes it."""
    events, _ = client.watch("app/count", start_revision=seen["revision"] + 1)
    for event in events:
        check(int(event.value) == seen["count"] + 1, "each count arrives once, in order")
        seen.update(revision=event.mod_revision, count=int(event.value))
        sys.stdout.write("watch\n")


threading.Thread(target=repeat, args=[watch]).start()
repeat(count)
