"""The recipes of the page on encryption keys, as written, on a directory with snapshots, versions and a mirror."""

import os
import shutil
import subprocess
import textwrap
import tomllib
from pathlib import Path

import boto3
import pytest
from harness.commands import blocks
from harness.wait import TIMEOUT, wait_until
from keyed_cluster import SAMPLES, key_file

PAGE = "docs/operations/encryption-keys.md"
OBJECT = "ledgers/2026"
CONTENTS = ["first version " * 3000, "second version"]


class Sites:
    def __init__(self, primary, standby, directory):
        self.primary, self.standby, self.directory = primary, standby, directory

    def shell(self, line):
        path = f"{Path(self.primary.ashlar).parent}:{os.environ['PATH']}"
        environment = os.environ | {"ASHLAR_CONFIG": str(self.primary.client_config), "PATH": path}
        return subprocess.run(["bash", "-ec", line], cwd=self.directory, env=environment, capture_output=True, text=True, check=False, timeout=TIMEOUT)

    def follow(self, heading):
        """Runs the commands of a recipe, and does what their refusals ask for."""
        for line in textwrap.dedent(blocks(PAGE, heading)[0]).strip().splitlines():
            done = self.shell(line)
            if "add --yes" in done.stderr:
                done = self.shell(f"{line} --yes")
            if "delete the snapshots, and run a round of each mirror" in done.stderr:
                self.primary.run("fs", "snapshot", "rm", "--yes", "/finance", "monday")
                self.mirror()
                done = self.shell(line)
            assert done.returncode == 0, (line, done.stdout, done.stderr)
        self.mirror()
        check_content(self.primary)

    def mirror(self):
        self.primary.run("mirror", "/finance", f"--to={self.standby.client_config}:/finance")


def check_content(cluster):
    cluster.check_samples("/finance/")
    versions = cluster.json("object", "ls", "--versions", "--recursive", "ledgers")
    assert sorted(cluster.run("object", "get", f"--version-id={version['version_id']}", OBJECT, "-") for version in versions) == CONTENTS


@pytest.fixture
def sites(start_cluster, tmp_path):
    primary, standby = (start_cluster(key_file(tmp_path / name)) for name in ("master.key", "standby.key"))
    for cluster in primary, standby:
        wait_until("the key s3 exists", cluster.named_keys, TIMEOUT)
    for key in "finance", "finance-2":
        standby.encryption("create", key)
    primary.run("admin", "group", "add", "accounting")
    primary.run("fs", "mkdir", "/finance")
    primary.run("object", "mb", "--root=/finance", "ledgers")
    access, secret = primary.access_key("root")
    s3 = boto3.client("s3", "us-east-1", endpoint_url=primary.start_s3(), aws_access_key_id=access, aws_secret_access_key=secret)
    s3.put_bucket_versioning(Bucket="ledgers", VersioningConfiguration={"Status": "Enabled"})
    for content in CONTENTS:
        assert primary.attempt("object", "put", "-", OBJECT, stdin=content).returncode == 0
    primary.write_samples("/finance/")
    return Sites(primary, standby, tmp_path)


def test_recipes_lose_nothing_and_leave_a_backup_and_a_standby(sites, tmp_path):
    primary, standby = sites.primary, sites.standby
    for heading in "Named keys", "Require a key", "Aliases":
        sites.follow(heading)
    primary.run("fs", "snapshot", "create", "/finance", "monday")
    sites.follow("Retire old versions")

    primary.run("fs", "snapshot", "create", "/finance", "tuesday")
    sites.follow("Replace a key without losing files")
    primary.run("fs", "snapshot", "restore", "--yes", "/finance", "tuesday")

    table = textwrap.dedent(blocks(PAGE, "Replace the master key", "toml")[0]).replace("/etc/ashlar", str(tmp_path))
    new = key_file(tmp_path / "master-2.key")
    primary.configure(tomllib.loads(table))
    sites.follow("Replace the master key")

    primary.kill("nn1")
    shutil.rmtree(primary.root / "nn1")
    (tmp_path / "master.key").unlink()
    primary.configure({"namenode": {"encryption": {"previous": None}}})
    primary.run("restore", "--config", primary.config_file("nn1"), tmp_path / "rewrapped.backup")
    primary.restart_with(new)
    wait_until("the datanode is back", lambda: primary.status()["datanodes"]["alive"] == 1, TIMEOUT)
    check_content(primary)

    primary.kill(*primary.processes)
    standby.run("fs", "snapshot", "restore", "--yes", "--latest=mirror-copy", "/finance")
    check_content(standby)
    standby.write_samples("/finance/later-")
    assert {found["encryption_key"] for found in standby.json("fs", "stat", "/finance/large", "/finance/later-small")} == {"finance-2"}


def test_recipe_for_a_destruction_erases_files_versions_and_snapshots(sites):
    primary = sites.primary
    for heading in "Named keys", "Require a key":
        sites.follow(heading)
    primary.run("fs", "snapshot", "create", "/finance", "monday")
    for line in blocks(PAGE, "Destroy a key")[0].splitlines():
        assert sites.shell(f"{line} --yes" if "destroy" in line else line).returncode == 0
    for name in SAMPLES:
        for directory in "/finance", "/finance/.snapshot/monday":
            assert "is destroyed" in primary.refusal("fs", "cat", f"{directory}/{name}")
    for version in primary.json("object", "ls", "--versions", "--recursive", "ledgers"):
        assert "is destroyed" in primary.refusal("object", "get", f"--version-id={version['version_id']}", OBJECT, "-")
    check_content(sites.standby)
