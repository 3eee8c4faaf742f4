"""A contender of languages.load.test.ts: mixed-client.py PORT…. It resends every command to the next node."""
import sys, threading, time, uuid
import redis


def contend(name, permits):
    nodes = [redis.Redis('127.0.0.1', int(port), socket_timeout=2) for port in sys.argv[1:]]

    def call(*args):
        while True:
            try:
                return nodes[0].execute_command(*args)
            except redis.RedisError:
                nodes.append(nodes.pop(0))
                time.sleep(0.05)

    while True:
        id = str(uuid.uuid4())
        while not (lock := call('ACQUIRE', f'mixed/{name}', id, 4000, 'PERMITS', permits, 'WAIT', 1000)):
            pass
        token, key, value = lock
        call('ATOMIC', 'IFVALUE', key, value, 'SET', f'mixed/entered/{name}/redis-py', token)
        time.sleep(0.01)
        call('RELEASE', id, f'mixed/{name}')
        nodes.append(nodes.pop(0))


for arguments in [('lock', 1), ('semaphore', 3)] * 2:
    threading.Thread(target=contend, args=arguments).start()
