"""The fixtures of all HDFS suites. A suite whose tests share a cluster defines `cluster`."""

import pytest
from wire import WireClient


@pytest.fixture
def wire(cluster):
    return WireClient(cluster)
