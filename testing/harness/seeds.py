"""The seeds of random searches."""

import os

SEED = int(os.environ.get("ASHLAR_TEST_SEED") or 1)
# No search uses this many consecutive seeds, so consecutive values of ASHLAR_TEST_SEED share none.
STRIDE = 1_000_000
# A prime, and the largest seed that programs with an `int` accept.
MODULUS = 2**31 - 1


def seed(default: int) -> int:
    """Returns `default` if ASHLAR_TEST_SEED is 1 or unset, and another seed for each other value."""
    return (default + (SEED - 1) * STRIDE) % MODULUS
