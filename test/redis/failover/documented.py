"""
Runs the lines for redis-py from docs/redis.md: `python3 documented.py CLIENT PORT…`, where CLIENT is the variable
`one` or `master` of those lines. Each line of the input names a step, and gets a line of JSON.
"""
import json
import re
import sys
import time
from pathlib import Path

import redis

name, *ports = sys.argv[1:]
page = (Path(__file__).parents[3] / 'docs/redis.md').read_text(encoding='utf-8')
snippet = re.search(r'```python\n(.*?)```', page, re.S)[1]
made = {}
exec(re.sub(r'808(\d)', lambda port: ports[int(port[1]) % len(ports)], snippet), made)
client = made[name]
counter = f'{name}@{ports[0]}'
counts = {'sent': 0, 'acknowledged': 0}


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


def write():
    def incr():
        counts['sent'] += 1
        client.incr(counter)
        counts['acknowledged'] += 1

    since = time.monotonic()
    until_answered(incr)
    return 1000 * (time.monotonic() - since)


def count():
    return {**counts, 'count': int(until_answered(lambda: client.get(counter)))}


def work():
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


for step in sys.stdin:
    print(json.dumps({'write': write, 'count': count, 'work': work}[step.strip()]()), flush=True)
