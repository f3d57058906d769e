"""The options of test_postgres_faults.py."""


def pytest_addoption(parser):
    parser.addoption("--faults", nargs="+", help="the faults of one cycle; default: all")
    parser.addoption("--seconds", type=int, default=0, help="repeat the cycle until this time has passed")
    parser.addoption("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting of PostgreSQL; the test fails with fsync=off")
    parser.addoption("--data-parent", help="the directory in which the logs and the data stay after a failure")
