"""The tests of test_contract.py against HDFS, which shows that they expect its behavior."""

import pytest
from harness.hadoop import Hadoop, real_hdfs
from hdfs_support import CONTRACT_CLASSES, JAVA


@pytest.fixture(scope="module")
def properties(tmp_path_factory):
    with real_hdfs(tmp_path_factory.mktemp("reference") / "hdfs") as (properties, _):
        yield properties


@pytest.mark.parametrize("name", CONTRACT_CLASSES)
def test_hdfs_passes(properties, tmp_path, name):
    Hadoop(tmp_path / "hadoop", properties).junit(JAVA / f"{name}.java")
