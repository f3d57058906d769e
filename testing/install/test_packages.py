"""Follows docs/operations/install.md in a clean Debian system with systemd. ASHLAR_DIST names the output of `make dist`, to test that."""

import json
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
UNCOMPRESSED_RPM = "--define=_binary_payload w.ufdio"
# Debian has no dnf, and its libraries are not in the database of rpm.
DNF_AS_RPM = {"dnf install --assumeyes": "rpm --upgrade --nodeps", "dnf remove --assumeyes": "rpm --erase"}
VALIDATE_BILL = """
import sys
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator
sys.exit(JsonStrictValidator(SchemaVersion.V1_6).validate_str(sys.stdin.read()))
"""


@pytest.fixture(scope="module")
def dist(tmp_path_factory):
    if "ASHLAR_DIST" in os.environ:
        directory = Path(os.environ["ASHLAR_DIST"]).resolve()
        run("sha256sum", "--check", "SHA256SUMS", cwd=directory)
        return directory
    directory = tmp_path_factory.mktemp("dist")
    for script in ("deb.sh", "tar.sh"):
        run(CHECKOUT / "packaging" / script, ASHLAR, directory)
    run(CHECKOUT / "packaging/rpm.sh", ASHLAR, directory, UNCOMPRESSED_RPM)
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

    def shell_with_rpm(self, script):
        for command, replacement in DNF_AS_RPM.items():
            script = script.replace(command, replacement)
        return self.shell(script)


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
        assert "libc6 (>= 2.28)" in machine.shell("dpkg-query -W -f '${Depends}' ashlar")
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


def test_rpm_is_installed_upgraded_and_removed_with_its_data_kept(machine):
    install, remove = blocks(PAGE, "RPM")
    run(CHECKOUT / "packaging/rpm.sh", ASHLAR, machine.root / "newer", UNCOMPRESSED_RPM, "--define=package_release 2")
    with machine.booted():
        machine.shell_with_rpm(install)
        assert machine.follow("A cluster on one host").endswith("hello\n")
        machine.shell('head -c 3M /dev/urandom >large && ashlar fs put large "/home/$USER/" && sudo rpm --verify --nodeps ashlar')
        assert "libc.so.6(GLIBC_2." in machine.shell("sudo rpm --query --requires ashlar")
        processes = "sudo systemctl show --property=MainPID 'ashlar-*' | sort"
        before = machine.shell(processes)
        assert "until you restart them" in machine.shell_with_rpm(f"cd /newer\n{install}")
        assert machine.shell("sudo rpm --query --queryformat '%{RELEASE}' ashlar") == "2"
        assert machine.shell(processes) == before
    with machine.booted():
        machine.shell('ashlar fs cat "/home/$USER/large" | cmp - large')
        assert "/var/lib/ashlar is not empty, and was kept" in machine.shell_with_rpm(remove)
        assert machine.shell("sudo systemctl list-units --no-legend --state=active 'ashlar*'; find /etc /usr -name '*ashlar*' 2>/dev/null || :") == ""
        machine.shell_with_rpm(install)
        machine.shell("sudo systemctl start ashlar-namenode@nn1 ashlar-datanode@dn1 && sudo ashlar admin wait")
        machine.shell('ashlar fs cat "/home/$USER/large" | cmp - large')


def test_each_package_has_its_licences_and_a_valid_bill_of_materials(dist, tmp_path):
    unpackers = {
        ".deb": 'dpkg-deb --extract "$0" .',
        ".rpm": 'rpm2archive -n - <"$0" | tar -x',
        ".gz": 'tar -xf "$0"',
        ".whl": 'python3 -m zipfile --extract "$0" .',
    }
    packages = [path for path in dist.glob("ashlar*") if "dbgsym" not in path.name]
    assert len(packages) >= 3
    for package in packages:
        (root := tmp_path / package.name).mkdir()
        run("sh", "-ec", unpackers[package.suffix], package, cwd=root)
        [licence], [others], [bill] = (list(root.rglob(name)) for name in ("LICENSE", "THIRD-PARTY-LICENSES", "sbom.cdx.json"))
        assert licence.read_text() == (CHECKOUT / "LICENSE").read_text()
        run(TOOLS / "cyclonedx/bin/python", "-c", VALIDATE_BILL, stdin=bill.read_text())
        document, texts = json.loads(bill.read_text()), others.read_text()
        assert all(f"\n{component['name']} {component['version']} (" in texts for component in document["components"])
        names = {component["name"] for component in document["components"]}
        assert {"rust-std", "tokio"} <= names and "proptest" not in names
        assert ("rocksdb" in names) == (document["metadata"]["component"]["name"] == "ashlar"), package
        shutil.rmtree(root)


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
