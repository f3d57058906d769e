#!/usr/bin/env python3
"""Reserves loopback ports that a test must know before a server listens on them.

`ports.py COUNT COMMAND...` executes the command with `--ports=FIRST`, and leaves the reservation of COUNT consecutive ports to it.
"""

import os
import socket
import sys
import time
from contextlib import ExitStack

# Closed connections keep their ports for a minute, and a busy test leaves no consecutive ones between them.
SEARCH_SECONDS = 90


def bind(port: int, stack: ExitStack) -> socket.socket:
    bound = stack.enter_context(socket.socket())
    bound.bind(("127.0.0.1", port))
    # Servers can share the port because of this option. Another reservation cannot, because it binds before it sets the option.
    bound.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    return bound


def reserve_ports(count: int = 1, inheritable: bool = False) -> int:
    """Returns the first of consecutive ports that the kernel assigns to no other socket until this process ends.

    Each refuses connections until a server listens on it. The server must set SO_REUSEADDR.
    """
    deadline = time.monotonic() + SEARCH_SECONDS
    while time.monotonic() < deadline:
        with ExitStack() as stack:
            sockets = [bind(0, stack)]
            first: int = sockets[0].getsockname()[1]
            try:
                sockets += [bind(first + offset, stack) for offset in range(1, count)]
            except (OSError, OverflowError):
                continue
            for bound in sockets:
                os.set_inheritable(bound.detach(), inheritable)
            return first
    raise RuntimeError(f"found no {count} consecutive free ports in {SEARCH_SECONDS} s")


if __name__ == "__main__":
    os.execvp(sys.argv[2], [*sys.argv[2:], f"--ports={reserve_ports(int(sys.argv[1]), inheritable=True)}"])
