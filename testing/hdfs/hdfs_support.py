"""The Java sources and the users that several suites share."""

import grp
from pathlib import Path

from harness.hadoop import HdfsCluster

JAVA = Path(__file__).parent / "java"
# Hadoop's contract tests, and our tests of further behavior.
CONTRACT_CLASSES = ["ContractTests", "BehaviorTests"]
NOBODY = 65534
# The users of RandomCalls.java. Debian has these groups.
GROUPS = {"ann": ["staff"], "ben": ["staff", "users"], "cat": ["audio"]}


def add_users(cluster: HdfsCluster) -> None:
    for uid, (name, groups) in enumerate(GROUPS.items(), start=5001):
        gids = [str(grp.getgrnam(group).gr_gid) for group in groups]
        cluster.run("admin", "user", "add", name, f"--uid={uid}", f"--gid={gids[0]}", f"--groups={','.join(gids)}")
