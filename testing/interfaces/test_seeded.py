"""Short searches of the thrasher. Each prints the command that repeats it."""

from harness.seeds import seed
from thrasher.__main__ import main


def search(options):
    print("testing/interfaces/run.sh", options)
    assert main(options.split()) == 0


def test_interfaces_agree_with_a_local_file_system():
    # The recorded sequences run without keys. At least one of ten seeds uses a CSI volume.
    search(f"--keys --seed {seed(56)} --seeds 10")


def test_clients_of_0_3_agree_with_a_local_file_system():
    search(f"--keys --seed {seed(1)} --seeds 3 --interfaces cli-0.3 mount-0.3 python --also key-changes")


def test_interfaces_follow_logins_and_revocations():
    search(f"--sign-on --seed {seed(1)} --seeds 3 --interfaces mount cli python s3 nbd --features revocations writers readers")
