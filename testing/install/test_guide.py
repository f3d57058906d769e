"""Follows first-cluster.md and grow-and-repair.md on hosts that each boot Debian with systemd, at the addresses of the guide."""

import json
import os
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.commands import ASHLAR, CHECKOUT, TOOLS, blocks, run
from harness.nspawn import boot, mount_copy

GUIDE = "docs/operations/first-cluster.md"
LATER = "docs/operations/grow-and-repair.md"
NAMENODES = ["nn1", "nn2", "nn3"]
DATANODES = ["dn1", "dn2", "dn3", "dn4"]
DISKS = ["disk1", "disk2", "disk3"]
# Copies into the file system of the host with that address.
SCP = 'scp() { local to=${!#}; to=${to#root@}; cp -R --preserve=mode "${@:2:$#-2}" "${to%%:*}/root${to#*:}"; }'


def address(name):
    return f"10.0.{int(name.startswith('dn'))}.{name[2:]}"


def for_node(block, name):
    """The guide shows the commands for the first node of each role."""
    first = f"{name[:2]}1"
    return block.replace(first, name).replace(address(first), address(name))


class Site(ExitStack):
    """The hosts on one bridge. The test's own network namespace is the operator's machine."""

    def __init__(self, directory):
        super().__init__()
        self.directory = directory
        self.pids = {}
        self.running = {}
        run("sh", "-ec", "ip link add bridge0 up type bridge; ip address add 10.0.255.1/16 dev bridge0")
        self.callback(run, "ip", "link", "delete", "bridge0")
        # All hosts share one installation of the package.
        (directory / "base").mkdir()
        self.base = mount_copy(TOOLS / "debian", directory / "base")
        run("env", "DPKG_DEB_COMPRESSOR_TYPE=none", CHECKOUT / "packaging/deb.sh", ASHLAR, self.base / "packages")
        run("chroot", self.base, "sh", "-c", "dpkg --install /packages/ashlar_*.deb")

    def add_host(self, name):
        (home := self.directory / address(name)).mkdir()
        mount_copy(self.base, home)
        for disk in DISKS:
            (home / disk / "lost+found").mkdir(parents=True)
        run("ip", "netns", "add", name)
        run("ip", "link", "add", name, "up", "master", "bridge0", "type", "veth", "peer", "eth0", "netns", name)
        run("ip", "-netns", name, "-batch", "-", stdin=f"address add {address(name)}/16 dev eth0\nlink set eth0 up\nlink set lo up\n")
        self.boot(name)

    def boot(self, name, disks=DISKS):
        home = self.directory / address(name)
        options = [f"--network-namespace-path=/run/netns/{name}", *(f"--bind={home / disk}:/{disk}" for disk in disks)]
        self.running[name] = self.enter_context(ExitStack())
        self.pids[name] = self.running[name].enter_context(boot(home / "root", home / "console", *options))
        self.on(name, "systemctl is-system-running --wait || true")

    def shut_down(self, name):
        self.running.pop(name).close()

    def on(self, name, script, stdin=""):
        try:
            return run("nsenter", "--all", "--root", "--wd", f"--target={self.pids[name]}", "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", script, stdin=stdin)
        except RuntimeError as error:
            raise RuntimeError(f"{error}\n{run('journalctl', '--root', self.directory / address(name) / 'root', '--lines=12')}") from None

    def operator(self, script):
        environment = [f"PATH={self.base}/usr/bin:{os.environ['PATH']}", *["ASHLAR_CONFIG=C/client.toml"] * (self.directory / "C").exists()]
        return run("env", *environment, "/bin/bash", "-ec", f"{SCP}\n{script}", cwd=self.directory)

    def count_volumes(self, name):
        """Returns the number of a datanode's volumes that are in service."""
        datanode = next(node for node in json.loads(self.operator("ashlar admin report --json"))["datanodes"] if node["host"] == name)
        return sum(not volume["failed"] for volume in datanode["volumes"])

    def replicas(self, name, directory):
        return [path for path in Path(self.directory, address(name), directory).rglob("*") if "final" in path.parts and path.is_file()]


@pytest.fixture
def site(tmp_path):
    with Site(tmp_path) as site:
        yield site


def set_up(site):
    for name in NAMENODES + DATANODES:
        site.add_host(name)
    site.operator(*blocks(GUIDE, "Create the configuration"))
    for heading, names in [("Start the namenodes", NAMENODES), ("Start the datanodes", DATANODES)]:
        copy, start = blocks(GUIDE, heading)
        for name in names:
            site.operator(for_node(copy, name))
            site.on(name, for_node(start, name))
    (site.directory / "FILE").write_text(content := "beyond the horizon\n" * 1_000_000)
    assert site.operator(*blocks(GUIDE, "Check the cluster")).endswith(content)
    site.operator(*blocks(GUIDE, "Let users in"))
    prepare, start = blocks(GUIDE, "Start an S3 gateway")
    site.operator(prepare)
    site.on("dn1", start)
    site.operator("ashlar admin key create --user alice --secrets-key C/secrets.key")


def grow_and_repair(site):
    site.add_host("dn5")
    invite, join, balance = blocks(LATER, "Add a datanode")
    site.on("dn5", join, stdin=site.operator(invite))
    site.operator(f"ashlar admin wait\n{balance}")
    assert site.count_volumes("dn5") == 2

    site.on("dn1", *blocks(LATER, "Add a disk"))
    site.operator("ashlar admin wait --restarted dn1")
    assert site.count_volumes("dn1") == 3

    site.shut_down("nn2")
    site.add_host("nn4")
    create, start, replace = blocks(LATER, "Replace a dead namenode")
    site.operator(create)
    site.on("nn4", start)
    site.operator(replace)


def test_guide_ends_with_data_on_data_disks_and_every_role_under_systemd(site):
    set_up(site)
    for name in DATANODES:
        assert site.count_volumes(name) == 2
        assert site.replicas(name, "disk1") + site.replicas(name, "disk2") and not site.replicas(name, "root/var/lib/ashlar")
    # Every role returns after the whole site has been shut down.
    for name in NAMENODES + DATANODES:
        site.shut_down(name)
    for name in NAMENODES + DATANODES:
        site.boot(name)
    site.operator("ashlar admin wait; ashlar fs cat /file | cmp - FILE")
    assert site.on("dn1", "curl -s -o /dev/null -w '%{http_code}' 127.0.0.1:9000/bucket") in ("403", "404")

    grow_and_repair(site)
    site.operator("ashlar admin wait; ashlar fs cat /file | cmp - FILE")

    site.shut_down("dn3")
    site.boot("dn3", disks=["disk1"])
    site.on("dn3", "systemctl is-active ashlar-datanode@dn3")
    assert not any((site.directory / address("dn3") / "root/disk2").iterdir())
