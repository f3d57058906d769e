"""The released versions that tests run beside this one."""

import functools
import subprocess

from harness.commands import CHECKOUT

RELEASED = CHECKOUT / "integration-tests/released"
LAST_RELEASE = (RELEASED / "NEWEST").read_text().strip()
# Version 0.3.0 is the last one without encryption and single sign-on.
RELEASE_0_3 = "daa8924"


@functools.cache
def released_program(commit: str = LAST_RELEASE) -> str:
    """Returns the path of a released program, which is built if it is not in the cache."""
    return subprocess.check_output([CHECKOUT / "scripts/released.sh", commit], cwd=CHECKOUT, text=True).strip()
