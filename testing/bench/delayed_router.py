"""delayed_router.py SECONDS DEVICE=ADDRESS...: creates a TUN device for each host, and forwards IPv4 packets between them after a delay.

Works on kernels without netem. Bandwidth is unlimited, so the windows of TCP bound the queue. Packets for other addresses are dropped."""

import fcntl
import os
import select
import socket
import struct
import sys
import time
from collections import deque

# From linux/if_tun.h.
TUNSETIFF = 0x400454CA
TUNSETOFFLOAD = 0x400454D0
IFF_TUN = 0x0001
IFF_NO_PI = 0x1000
IFF_VNET_HDR = 0x4000
TUN_F_CSUM = 0x01
TUN_F_TSO4 = 0x02
# The destination address in the IPv4 header, which follows a virtio header of 10 bytes.
DESTINATION = slice(26, 30)
MAX_PACKET = 10 + 65536


def create_device(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
    # With segmentation offload, one read carries up to 64 KiB, and the router's CPU time adds little to the delay.
    fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
    return device


def forward(delay: float, devices: dict[bytes, int]) -> None:
    queue: deque[tuple[float, bytes]] = deque()
    while True:
        timeout = max(0, queue[0][0] - time.monotonic()) if queue else None
        for source in select.select(devices.values(), [], [], timeout)[0]:
            packet = os.read(source, MAX_PACKET)
            if packet[DESTINATION] in devices:
                queue.append((time.monotonic() + delay, packet))
        while queue and queue[0][0] <= time.monotonic():
            _, packet = queue.popleft()
            os.write(devices[packet[DESTINATION]], packet)


def main() -> None:
    hosts = (argument.split("=") for argument in sys.argv[2:])
    devices = {socket.inet_aton(address): create_device(name) for name, address in hosts}
    print("ready", flush=True)
    forward(float(sys.argv[1]), devices)


if __name__ == "__main__":
    main()
