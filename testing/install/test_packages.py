"""Follows docs/operations/install.md in a clean Debian system with systemd. ASHLAR_DIST names the output of `make dist`, to test that."""

import os
import shutil
import time
from contextlib import contextmanager
from pathlib import Path

import pytest
from harness.commands import ASHLAR, CHECKOUT, TOOLS, blocks, run
from harness.nspawn import boot, mount_copy
from harness.releases import LAST_RELEASE, released_program

PAGE = "docs/operations/install.md"
# Packing is not what is tested, and takes long.
os.environ["DPKG_DEB_COMPRESSOR_TYPE"] = "none"


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    if "ASHLAR_DIST" in os.environ:
        directory = Path(os.environ["ASHLAR_DIST"]).resolve()
        run("sha256sum", "--check", "SHA256SUMS", cwd=directory)
        return directory
    directory = tmp_path_factory.mktemp("dist")
    for script in ("deb.sh", "tar.sh"):
        run(CHECKOUT / "packaging" / script, ASHLAR, directory)
    return directory


class Machine:
    """A copy of the Debian system with the packages in the home directory of ann, who may use sudo."""

    def __init__(self, directory, dist):
        self.root = mount_copy(TOOLS / "debian", directory)
        run("chroot", self.root, "useradd", "--create-home", "--shell=/bin/bash", "ann")
        (self.root / "etc/sudoers.d/ann").write_text("Defaults !fqdn\nann ALL=(ALL) NOPASSWD: ALL\n")
        for package in dist.glob("ashlar*"):
            shutil.copy(package, self.root / "home/ann")
        self.log = directory / "console"

    @contextmanager
    def booted(self):
        with boot(self.root, self.log, "--private-network") as self.pid:
            self.shell("sudo systemctl is-system-running --wait || true")
            yield self

    def shell(self, script):
        """Runs commands in a login shell of ann."""
        try:
            return run("nsenter", "--all", "--root", "--wd", f"--target={self.pid}", "runuser", "--login", "ann", "-c", f"set -e\n{script}")
        except RuntimeError as error:
            raise RuntimeError(f"{error}\n{run('journalctl', '--root', self.root, '--lines=12')}") from None

    def follow(self, heading):
        return "".join(self.shell(block) for block in blocks(PAGE, heading))


@pytest.fixture
def machine(tmp_path, dist):
    return Machine(tmp_path, dist)


def test_package_stores_a_file_and_keeps_it_through_reboot_and_purge(machine):
    with machine.booted():
        begun = time.monotonic()
        machine.follow("Debian package")
        assert machine.follow("A cluster on one host").endswith("hello\n")
        print(f"from the package to a stored file: {time.monotonic() - begun:.0f} s")
        assert blocks("README.md", "Install") == ["".join(blocks(PAGE, "Debian package") + blocks(PAGE, "A cluster on one host"))]
        machine.follow("Gateways")
        assert machine.shell("curl -s -o /dev/null -w '%{http_code}' 127.0.0.1:9000/bucket") in ("403", "404")
        machine.shell('head -c 3M /dev/urandom >large && ashlar fs put large "/home/$USER/" && test -S /var/lib/ashlar/dn1/local.sock')
        assert "libc6 (>= " in machine.shell("dpkg-query -W -f '${Depends}' ashlar")
    with machine.booted():
        machine.shell('ashlar fs cat "/home/$USER/large" | cmp - large')
        assert "/var/lib/ashlar is not empty, and was kept" in machine.follow("Removal")
        assert machine.shell("sudo systemctl list-units --no-legend --state=active 'ashlar*'; find /etc/systemd -name 'ashlar*'") == ""
        machine.follow("Debian package")
        machine.shell('sudo systemctl start ashlar-namenode@nn1 ashlar-datanode@dn1 && sudo ashlar admin wait')
        machine.shell('ashlar fs cat "/home/$USER/large" | cmp - large')


def test_upgrade_from_the_last_release_keeps_data_and_running_servers(machine, tmp_path):
    (source := tmp_path / "release").mkdir()
    run("sh", "-c", f"git -C {CHECKOUT} archive {LAST_RELEASE} | tar -x", cwd=source)
    # The script of the release would take the libraries of another compiler in ld.so.conf, which no package owns.
    libraries = "/lib/" + run("dpkg-architecture", "--query", "DEB_HOST_MULTIARCH").strip()
    run("env", f"LD_LIBRARY_PATH={libraries}", source / "packaging/deb.sh", released_program(), machine.root / "old")
    with machine.booted():
        machine.shell("sudo apt-get install --yes /old/ashlar_*.deb")
        machine.shell(blocks(source / PAGE, "A cluster on one host")[0])
        machine.shell("head -c 3M /dev/urandom >large && sudo ashlar fs put large /large")
        processes = "sudo systemctl show --property=MainPID 'ashlar-*' | sort"
        before = machine.shell(processes)
        assert "until you restart them" in machine.follow("Debian package")
        assert machine.shell(processes) == before
        machine.follow("Upgrade")
        assert machine.shell(processes) != before
        machine.shell("sudo ashlar fs cat /large | cmp - large")


def test_archive_needs_no_root(machine):
    unpack, start, use = blocks(PAGE, "Archive")
    wait = "until grep -q 'ashlar is ready' output; do kill -0 $!; sleep 0.1; done"
    assert "sudo" not in unpack + start + use
    with machine.booted():
        assert machine.shell(f"{unpack}\n{start.strip()} >output &\ntrap 'kill $!; wait' EXIT\n{wait}\n{use}") == "hello\n"


def test_client_package_has_no_servers_and_is_replaced_by_the_full_one(machine):
    with machine.booted():
        machine.follow("Client package")
        machine.shell("ashlar fs --help && ! ashlar namenode --help && ! id ashlar")
        machine.follow("Debian package")
        machine.shell("ashlar namenode --help")


# Only `make dist` builds the client package, so this test belongs to `make test-long`.
test_client_package_has_no_servers_and_is_replaced_by_the_full_one.__test__ = "ASHLAR_DIST" in os.environ
