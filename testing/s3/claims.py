"""Runs claims about a program: functions that raise where a claim does not hold."""

import sys


def run(claims):
    """Checks all of them in their order, and ends the process."""
    failed = 0
    for claim in claims:
        try:
            claim()
            print(f"ok      {claim.__name__}", flush=True)
        except Exception as error:
            failed += 1
            print(f"FAILED  {claim.__name__}: {type(error).__name__}: {error}", flush=True)
    sys.exit(1 if failed else 0)
