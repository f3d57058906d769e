"""Fixtures of the suites for key management."""

from contextlib import ExitStack

import pytest
from keyed_cluster import KeyedCluster

LOG_LINES = 25


@pytest.fixture
def start_cluster():
    """Returns a function that starts a cluster with a table `[namenode.encryption]`. The report of a failure has the ends of its logs."""
    with ExitStack() as stack:

        def start(encryption, namenodes=1):
            cluster = stack.enter_context(KeyedCluster({"namenode": {"encryption": encryption}}, namenodes))
            stack.callback(print_logs, cluster)
            cluster.start()
            return cluster

        yield start


def print_logs(cluster):
    for log in sorted(cluster.root.glob("*.log")):
        print(log.name, *log.read_text(errors="replace").splitlines()[-LOG_LINES:], sep="\n")
