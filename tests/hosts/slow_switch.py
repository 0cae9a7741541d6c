#!/usr/bin/env python3
"""Replaces the bridge of the test hosts with a switch that delays and loses frames. `scripts/testbed/manage-hosts slow` runs it.

Not every kernel has netem, so the frames pass through packet sockets. The switch ends when its standard input is closed.
"""

import argparse
import contextlib
import heapq
import itertools
import random
import select
import socket
import sys
import time

# This option puts a header in front of each frame, which carries the state of the checksum and segmentation offloads.
SOL_PACKET, PACKET_VNET_HDR, HEADER_BYTES = 263, 15, 10
ALL_PROTOCOLS = 3
UPLINK = "uplink"


def open_port(name: str) -> socket.socket:
    port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
    port.setsockopt(SOL_PACKET, PACKET_VNET_HDR, 1)
    port.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 8 << 20)
    port.bind((name, ALL_PROTOCOLS))
    return port


def forward(ports: dict[socket.socket, str], between: float, uplink: float, loss: float) -> None:
    """Forwards frames after the one-way delays `between` the hosts and on the `uplink`, in seconds."""
    learned: dict[bytes, socket.socket] = {}
    queue: list[tuple[float, int, socket.socket, bytes]] = []
    order = itertools.count()
    while True:
        timeout = max(0.0, queue[0][0] - time.monotonic()) if queue else None
        readable, _, _ = select.select([sys.stdin.fileno(), *(port.fileno() for port in ports)], [], [], timeout)
        if sys.stdin.fileno() in readable:
            return
        for source in (port for port in ports if port.fileno() in readable):
            frame = source.recv(1 << 17)
            addresses = frame[HEADER_BYTES : HEADER_BYTES + 12]
            learned[addresses[6:]] = source
            known = learned.get(addresses[:6])
            for target in [known] if known else [port for port in ports if port is not source]:
                is_uplink = UPLINK in (ports[source], ports[target])
                if is_uplink or random.random() >= loss:
                    heapq.heappush(queue, (time.monotonic() + (uplink if is_uplink else between), next(order), target, frame))
        while queue and queue[0][0] <= time.monotonic():
            _, _, target, frame = heapq.heappop(queue)
            # A full queue loses the frame, as in a real switch.
            with contextlib.suppress(OSError):
                target.send(frame)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("between", type=float, help="the round trip between two hosts, in milliseconds")
    parser.add_argument("loss", type=float, help="the percentage of the frames between hosts that is lost")
    parser.add_argument("uplink", type=float, help="the round trip to this machine, in milliseconds")
    arguments = parser.parse_args()
    names = [name for _, name in socket.if_nameindex() if name == UPLINK or name.startswith("port")]
    ports = {open_port(name): name for name in names}
    print("ready", flush=True)
    forward(ports, arguments.between / 2000, arguments.uplink / 2000, arguments.loss / 100)


if __name__ == "__main__":
    main()
