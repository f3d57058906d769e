#!/usr/bin/env python3
"""Measures a cluster whose nodes and client each have a network namespace: throughput, slow links, and hosts that disappear.
Needs root. ASHLAR names the program. No packet leaves the namespaces. Prints one JSON object per line."""

import argparse
import collections
import contextlib
import fcntl
import json
import os
import random
import select
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from harness.cluster import Cluster, role_of
from harness.results import parse, report
from harness.wait import wait_until

ASHLAR = os.environ.get("ASHLAR", "ashlar")
MIB = 1 << 20
# Of linux/if_tun.h: the request, and the flags of a tap device without packet information.
TUNSETIFF, TAP = 0x400454CA, 0x1002
# Of a slow link: bytes per second, and seconds of them that its queue holds.
RATE, QUEUE = 12.5e6, 0.05
TCP_PORT = 5201


def ip(line):
    return subprocess.check_output(["ip", *line.split()])


def seconds(work, *args):
    begun = time.monotonic()
    work(*args)
    return time.monotonic() - begun


class NetworkCluster(Cluster):
    """A cluster whose servers and client are hosts on one bridge."""

    def __init__(self, ashlar: str, namenodes: int, datanodes: int) -> None:
        self.datanode_hosts = [f"dn{at + 1}" for at in range(datanodes)]
        hosts = [*(f"nn{at + 1}" for at in range(namenodes)), *self.datanode_hosts, "client"]
        self.address = {host: f"10.77.0.{at + 1}" for at, host in enumerate(hosts)}
        self.namespace = {host: f"ashlar-{os.getpid()}-{host}" for host in [*hosts, "switch"]}
        directory = tempfile.TemporaryDirectory(prefix="ashlar-network-")
        super().__init__(ashlar, Path(directory.name), namenodes, datanodes=datanodes, coded=False)
        self.enter_context(directory)
        # The servers must end before their directory is removed.
        self.callback(lambda: self.kill(*self.processes))
        self.variables["ASHLAR_NAMENODE__HOLD_DOWN"] = "1ms"

    def layout(self) -> list[str]:
        return [f"--{role_of(host)}-at={self.address[host]}" for host in self.servers]

    def config_file(self, name: str) -> Path:
        return self.root / name / f"node-{name}.toml" if name in self.servers else super().config_file(name)

    def launcher(self, name: str) -> list[str]:
        # The hosts share their files, and a reader would open the datanodes' files.
        return [*self.enter(name), "env", f"ASHLAR_CONFIG={self.client_config}", "ASHLAR_CLIENT__LOCAL_READS=false"]

    def start(self) -> None:
        """Creates the hosts, and starts their servers."""
        for namespace in self.namespace.values():
            ip(f"netns add {namespace}")
            self.callback(ip, f"netns del {namespace}")
        self.connect()
        for host, address in self.address.items():
            for line in (f"address add {address}/24 dev eth0", "link set eth0 up", "link set lo up"):
                ip(f"-n {self.namespace[host]} {line}")
        super().start()

    def connect(self) -> None:
        """Gives each host a device named eth0."""
        self.switch("link add name lan up type bridge")
        for host in self.address:
            self.switch(f"link add to-{host} up master lan type veth peer name eth0 netns {self.namespace[host]}")

    def switch(self, line):
        return ip(f"-n {self.namespace['switch']} {line}")

    def enter(self, host: str) -> list[str]:
        return ["ip", "netns", "exec", self.namespace[host]]

    def on(self, host, *command):
        return [*self.launcher(host), *map(str, command)]

    def spawn_on(self, host, *command, **options):
        process = self.enter_context(subprocess.Popen(self.on(host, *command), stdout=subprocess.PIPE, **options))
        self.callback(process.kill)
        return process

    def traffic(self):
        links = {link["ifname"]: link["stats64"] for link in json.loads(self.switch("-s -j link"))}
        return collections.Counter({host: links[f"to-{host}"]["rx"]["bytes"] + links[f"to-{host}"]["tx"]["bytes"] for host in self.datanode_hosts})

    @contextlib.contextmanager
    def without(self, host):
        """Takes a host off the bridge: its packets vanish, and nobody is notified."""
        self.switch(f"link set to-{host} nomaster")
        yield
        self.switch(f"link set to-{host} master lan")
        # Until then the next loss would be a second fault.
        sockets = [self.on(node, "ss", "-ti", "state", "established") for node in self.address if node.startswith("nn")]
        wait_until("TCP has recovered", lambda: all(b"backoff:" not in subprocess.check_output(each) for each in sockets))


def relay(delay, loss):
    """Is a slow link between the tap devices `near` and `far`, on kernels without netem, too."""
    taps = {}
    for name in (b"near", b"far"):
        taps[name] = os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(taps[name], TUNSETIFF, struct.pack("16sH22x", name, TAP))
    near, far = taps.values()
    queues: dict[int, collections.deque] = {near: collections.deque(), far: collections.deque()}
    free = {near: 0.0, far: 0.0}
    print("ready", flush=True)
    while True:
        due = min((queue[0][0] for queue in queues.values() if queue), default=time.monotonic() + 1)
        readable = select.select([near, far], [], [], max(0, due - time.monotonic()))[0]
        now = time.monotonic()
        for source in readable:
            frame, to = os.read(source, 2048), far if source == near else near
            if random.random() >= float(loss) and free[to] < now + QUEUE:
                free[to] = max(free[to], now) + len(frame) / RATE
                queues[to].append((free[to] + float(delay), frame))
        for to, queue in queues.items():
            while queue and queue[0][0] <= now:
                # The device may not be up yet.
                with contextlib.suppress(OSError):
                    os.write(to, queue.popleft()[1])


def tcp_receive(address):
    with socket.create_server((address, TCP_PORT)) as server:
        print("ready", flush=True)
        while True:
            with server.accept()[0] as stream:
                while stream.recv(MIB):
                    pass


def tcp_send(address, path):
    with socket.create_connection((address, TCP_PORT)) as stream, open(path, "rb") as file:
        stream.sendfile(file)
        stream.shutdown(socket.SHUT_WR)
        stream.recv(1)


def slow_links(runs):
    for round_trip, loss, size in ((20, 0, 64), (100, 0, 64), (20, 1, 32), (100, 1, 32)):
        with NetworkCluster(ASHLAR, 1, 3) as cluster:
            cluster.start()
            cluster.spawn_on("switch", sys.executable, __file__, "relay", round_trip / 2000, loss / 100).stdout.readline()
            for line in ("add name wan up type bridge", "set near up master wan", "set far up master lan", "set to-client master wan"):
                cluster.switch(f"link {line}")
            cluster.spawn_on("dn1", sys.executable, __file__, "tcp_receive", cluster.address["dn1"]).stdout.readline()
            path = f"{cluster.root}/file"
            with open(path, "wb") as file:
                file.write(random.randbytes(size * MIB))
            commands = {
                "TCP": [sys.executable, __file__, "tcp_send", cluster.address["dn1"], path],
                "write": [ASHLAR, "fs", "put", "-f", path, "/file"],
                "read": ["sh", "-c", '"$0" fs cat /file | cmp - "$1"', ASHLAR, path],
            }
            times = [[seconds(subprocess.check_output, cluster.on("client", *command)) for command in commands.values()] for _ in range(runs or 3)]
            tcp, *rates = ([size * MIB / 1e6 / took for took in column] for column in zip(*times, strict=True))
            case = f"{round_trip} ms round trip, {loss} % loss"
            for name, samples in zip(["write", "read"], rates, strict=True):
                report(f"link.{name}", "MB/s", samples, case=case, limit=statistics.median(tcp), limit_metric="limit.link_tcp")


def throughput(runs: int | None, replicas: tuple[int, ...] = (1, 3), levels: tuple[str, ...] = ("memory", "close")) -> None:
    for datanodes in replicas:
        with NetworkCluster(ASHLAR, 1, datanodes) as cluster:
            cluster.start()
            config = f"--config={cluster.root}/client.toml"
            outputs = (cluster.run("bench", *bench, f"--runs={runs or 3}", "--size=512MiB", "--json")
                       for bench in (["limits", "--only=limit.tls"], ["write", config, *(f"--level={level}" for level in levels)], ["read", config, "--count=1"]))
            found = {each["metric"]: each for output in outputs for each in parse(output)}
            limit = {"limit": found["limit.tls"]["value"], "limit_metric": "limit.tls"}
            for metric in (*(f"write.{level}" for level in levels), "read.sequential"):
                case = {"case": "1 replica" if datanodes == 1 else f"{datanodes} replicas", "ratio": found[metric]["value"] / limit["limit"]}
                print(json.dumps(found[metric] | limit | case), flush=True)


def lost_leader(cluster):
    """Yields how long a mkdir on a mount takes that begins when the leader's host disappears."""
    point = cluster.point
    mount = cluster.spawn_on("client", ASHLAR, "mount", "--foreground", point, stderr=subprocess.DEVNULL)
    mount.stdout.readline()
    directory = f"/proc/{mount.pid}/root{point}/directory"
    os.mkdir(directory)
    while True:
        os.rmdir(directory)
        with cluster.without(cluster.leader()):
            took = seconds(os.mkdir, directory)
        cluster.wait_for_health()
        yield took


def lost_datanode(cluster, writes):
    """Yields how long the last 48 of 64 MiB take when a datanode that moved the others disappears."""
    content = memoryview(random.randbytes(64 * MIB))
    first, rest = content[: 16 * MIB], content[16 * MIB :]
    put, cat = (cluster.on("client", ASHLAR, "fs", *words) for words in (["put", "-f", "-", "/file"], ["cat", "/file"]))
    subprocess.run(put, input=content, check=True)
    while True:
        before = cluster.traffic()
        with subprocess.Popen(put if writes else cat, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
            assert client.stdin.write(first) if writes else client.stdout.read(len(first)) == first
            busy = [host for host, moved in (cluster.traffic() - before).items() if moved > MIB]
            with cluster.without(random.choice(busy or cluster.datanode_hosts)):
                begun = time.monotonic()
                assert client.stdin.write(rest) if writes else client.stdout.read() == bytes(rest)
                client.stdin.close()
                assert client.wait() == 0, "the client failed"
                took = time.monotonic() - begun
        assert subprocess.check_output(cat) == bytes(content)
        cluster.wait_for_health()
        yield took


def lost_hosts(runs, name, shape, *args):
    with NetworkCluster(ASHLAR, *shape) as cluster:
        cluster.start()
        trials = lost_datanode(cluster, *args) if args else lost_leader(cluster)
        report(name, "s", [next(trials) for _ in range(runs or 100)])


BENCHMARKS: dict[str, Callable[[int | None], None]] = {
    "throughput": throughput,
    "durable-throughput": lambda runs: throughput(runs, (3,), ("close",)),
    "slow-links": slow_links,
    "lost-leader": lambda runs: lost_hosts(runs, "lost.leader", (3, 1)),
    "lost-in-read": lambda runs: lost_hosts(runs, "lost.in_read", (1, 3), False),
    "lost-in-write": lambda runs: lost_hosts(runs, "lost.in_write", (1, 4), True),
}
# What this file does when it runs itself on a host.
HELPERS: dict = {"relay": relay, "tcp_receive": tcp_receive, "tcp_send": tcp_send}

if __name__ == "__main__":
    if sys.argv[1:] and sys.argv[1] in HELPERS:
        sys.exit(HELPERS[sys.argv[1]](*sys.argv[2:]))
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("benchmark", choices=BENCHMARKS)
    parser.add_argument("--runs", type=int, help="default: 100 for lost hosts, else 3")
    arguments = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    BENCHMARKS[arguments.benchmark](arguments.runs)
