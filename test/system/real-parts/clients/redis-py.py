import itertools, sys, time
from redis import RedisError, Sentinel
from redis.backoff import NoBackoff
from redis.retry import Retry

name, password = sys.argv[1:]
settings = {'retry': Retry(NoBackoff(), 0), 'username': 'app', 'password': password}
nodes = [('127.0.0.1', port) for port in (8080, 8081, 8082)]
sentinel = Sentinel(nodes, sentinel_kwargs={'socket_timeout': 1, **settings})
master = sentinel.master_for('mymaster', socket_timeout=10, **settings)

for n in itertools.count():
    try:
        if name == 'subscriber':
            with master.pubsub(ignore_subscribe_messages=True) as channel:
                channel.subscribe('ticks')
                for _ in channel.listen():
                    print(n, flush=True)
        elif master.blpop('ticks', 1) if name == 'blpop' else master.rpush(name, n):
            print(n, flush=True)
    except RedisError as error:
        print(repr(error), file=sys.stderr)
    time.sleep(0.05)
