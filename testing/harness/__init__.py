"""The code that several test suites and benchmarks share. It imports no suite; see testing/README.md."""
