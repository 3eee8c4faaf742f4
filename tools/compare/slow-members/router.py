"""Usage: router.py SUBNET

Forwards IP packets between four TUN devices: tunSUBNET-N has the address 10.SUBNET.0.N. Hosts 1 to 3 are members, and
host 4 is the client. A line "MEMBER DELAY_MS IS_CUT" on standard input delays that member's outgoing packets, or drops
the packets between it and the other members.
"""
import collections
import fcntl
import os
import select
import struct
import sys
import time

TUNSETIFF = 0x400454CA
IFF_TUN_NO_PI = 0x1001
CLIENT = 4

devices = {host: os.open("/dev/net/tun", os.O_RDWR) for host in (1, 2, 3, CLIENT)}
for host, device in devices.items():
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", f"tun{sys.argv[1]}-{host}".encode(), IFF_TUN_NO_PI))
print("ready", flush=True)

sick = delay_ms = is_cut = 0
delayed = collections.deque()
while True:
    timeout = max(0, delayed[0][0] - time.monotonic()) if delayed else None
    for device in select.select([0, *devices.values()], [], [], timeout)[0]:
        packet = os.read(device, 65536)
        if not packet:
            sys.exit()
        if device == 0:
            sick, delay_ms, is_cut = map(int, packet.splitlines()[-1].split())
            continue
        source, target = ends = packet[15], packet[19]
        if packet[0] >> 4 != 4 or target not in devices or (is_cut and sick in ends and CLIENT not in ends):
            continue
        if source == sick and delay_ms:
            delayed.append((time.monotonic() + delay_ms / 1000, devices[target], packet))
        else:
            os.write(devices[target], packet)
    while delayed and delayed[0][0] <= time.monotonic():
        os.write(*delayed.popleft()[1:])
