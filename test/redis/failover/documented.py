"""
Runs the Python of docs/reference/redis.md: `python3 documented.py PORT…`. The steps are those of documented.mjs,
and `work`.
"""
import json
import os
import re
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import redis

page = (Path(__file__).parents[3] / 'docs/reference/redis.md').read_text(encoding='utf-8')
[snippet] = re.findall(r'```python\n(.*?)```', page, re.S)


class Client:
    def __init__(self, name, place):
        ports = sys.argv[1:] if place == 'first' else sys.argv[:0:-1]
        self.made = {}
        exec(re.sub(r'808(\d)', lambda port: ports[int(port[1]) % len(ports)], snippet), self.made)
        self.name, self.redis = name, self.made[name]
        self.title = f'docs/reference/redis.md {name} redis-py {place}'
        self.counter = f'{self.title} {os.getpid()}'
        self.goes_on = name == 'master' or place == 'last'
        self.sent = self.acknowledged = 0


def until_answered(command):
    while True:
        try:
            return command()
        except (redis.ConnectionError, redis.TimeoutError):
            pass
        except redis.ResponseError as error:
            if not re.match('CLUSTERDOWN|TRYAGAIN|UNKNOWN', str(error)):
                raise
        time.sleep(0.05)


def write(client):
    def incr():
        client.sent += 1
        client.redis.incr(client.counter)
        client.acknowledged += 1

    since = time.monotonic()
    until_answered(incr)
    return round(1000 * (time.monotonic() - since))


def count(client):
    return client.acknowledged <= int(until_answered(lambda: client.redis.get(client.counter))) <= client.sent


def work(client, name, made):
    """The usual calls of a program, each with the reply that Redis gives."""
    key = f'{name}:key'
    assert client.set(key, b'\xff\x00', ex=600) and client.get(key) == b'\xff\x00' and 0 < client.ttl(key) <= 600
    assert client.mset({f'{name}:{n}': n for n in range(30)})
    assert len(set(client.scan_iter(f'{name}:[0-9]*', count=7))) == 30
    assert client.pipeline().set(key, 1).incr(key).get(key).execute() == [True, 2, b'2']
    with client.pipeline() as watching:
        watching.watch(key)
        client.incr(key)
        watching.multi()
        try:
            watching.incr(key).execute()
            raise AssertionError('EXEC ignored a changed key')
        except redis.WatchError:
            pass
    assert client.register_script("return redis.call('incrby', KEYS[1], ARGV[1])")([key], [4]) == 7
    with client.lock(f'{name}:lock', timeout=600):
        assert not client.lock(f'{name}:lock').acquire(blocking=False)
    listener = client.pubsub()
    listener.subscribe(name)
    messages = listener.listen()
    assert next(messages)['type'] == 'subscribe'
    assert client.publish(name, 'news') == 1 and next(messages)['data'] == b'news'
    assert client.role()[0] == b'master' and client.info()['role'] == 'master'
    if name == 'master':
        assert made['sentinel'].slave_for('mymaster').get(key) == b'7'
    return 'done'


def each(some, use):
    with ThreadPoolExecutor(len(some)) as threads:
        return dict(zip([client.title for client in some], threads.map(use, some)))


clients = [Client(name, place) for place in ('first', 'last') for name in ('one', 'master')]
steps = {
    'start': lambda: each(clients, write),
    'write': lambda: each(clients, write),
    'leave': lambda: each([client for client in clients if client.goes_on], write),
    'count': lambda: each(clients, count),
    'work': lambda: {one.name: work(one.redis, one.name, one.made) for one in clients[:2]},
}
for step in sys.stdin:
    print(json.dumps(steps[step.strip()]()), flush=True)
