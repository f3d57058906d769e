"""The tests that fsspec publishes for implementations."""

import fsspec
import pytest
from fsspec.tests import abstract


class AshlarFixtures(abstract.AbstractFixtures):
    @pytest.fixture
    def fs(self):
        return fsspec.filesystem("ashlar")

    @pytest.fixture
    def fs_path(self, root):
        return root


class TestCopy(abstract.AbstractCopyTests, AshlarFixtures):
    pass


class TestGet(abstract.AbstractGetTests, AshlarFixtures):
    pass


class TestPut(abstract.AbstractPutTests, AshlarFixtures):
    pass


class TestPipe(abstract.AbstractPipeTests, AshlarFixtures):
    pass


class TestOpen(abstract.AbstractOpenTests, AshlarFixtures):
    pass
