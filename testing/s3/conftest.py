"""The fixtures of all S3 suites. Each suite defines its `cluster`."""

import os
from contextlib import closing

import pytest


@pytest.fixture(scope="session", autouse=True)
def environment():
    """Keeps clients from the user's AWS account and from the metadata service."""
    with pytest.MonkeyPatch.context() as patch:
        for name in [name for name in os.environ if name.startswith("AWS_")]:
            patch.delenv(name)
        patch.setenv("AWS_CONFIG_FILE", os.devnull)
        patch.setenv("AWS_SHARED_CREDENTIALS_FILE", os.devnull)
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        yield patch


@pytest.fixture
def s3(cluster):
    with closing(cluster.client()) as client:
        yield client
