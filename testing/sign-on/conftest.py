"""Fixtures of all suites. A suite that needs other settings defines its own `cluster` with `start_cluster`."""

import importlib.util
import itertools
import os
from contextlib import ExitStack
from pathlib import Path

import pytest
from harness.deployment import Deployment
from harness.issuer import Issuer

USER_NUMBERS = itertools.count(1)


@pytest.fixture(scope="module")
def issuer():
    with Issuer() as started:
        yield started


@pytest.fixture(scope="module")
def start_cluster():
    """Returns a function that takes the arguments of `Deployment`, and starts a cluster that runs until the end of the suite."""
    with ExitStack() as stack:

        def start(settings="", **options):
            started = stack.enter_context(Deployment(settings, **options))
            started.start()
            return started

        yield start


@pytest.fixture(scope="module")
def cluster(start_cluster, issuer):
    """One namenode and one datanode, which create users for the tokens of `issuer`. Its name is `corp`."""
    return start_cluster(issuer.provider())


@pytest.fixture
def name():
    """A user name that no other test has used."""
    return f"user{next(USER_NUMBERS)}"


@pytest.fixture
def wheel():
    """Makes a test depend on the Python package, which this process and its children can then import."""
    if importlib.util.find_spec("ashlar") is None:
        pytest.skip("the wheel is missing; run scripts/wheel.sh")


@pytest.fixture
def fuse():
    if os.geteuid() != 0 or not Path("/dev/fuse").exists():
        pytest.skip("a mount needs root and /dev/fuse")
