"""The seeds of random searches."""

import os

SEED = int(os.environ.get("ASHLAR_TEST_SEED") or 1)
# No search uses this many consecutive seeds, so two values of ASHLAR_TEST_SEED share none.
STRIDE = 1_000_000


def seed(default: int) -> int:
    """Returns `default` if ASHLAR_TEST_SEED is 1 or unset, and another seed for each other value."""
    return (default + (SEED - 1) * STRIDE) % 2**63
