"""Prints the request rate with temporary credentials, relative to that with a key. Run it with `-s`, and with a release build."""

import ctypes
import hashlib
import itertools
import socket
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlsplit

from harness.wait import TIMEOUT
from sts_clients import Signer, allow

SECONDS = 20
CONNECTIONS = 4
# The number of requests that a connection sends at once. Signing and parsing each one would make Python the bottleneck.
BATCH = 50
CONTENT = b"<content>"


def rate(signer, method):
    """Returns the number of requests per second for a small object."""
    address = urlsplit(signer.url)
    target = "/lake/table/data"
    headers = signer.signed_headers("s3", method, target, headers={"Host": address.netloc, "X-Amz-Content-SHA256": hashlib.sha256().hexdigest()})
    head = f"{method} {target} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    requests = (f"{head}\r\n" * (BATCH - 1) + f"{head}Connection: close\r\n\r\n").encode()

    def run_batch(_):
        with socket.create_connection((address.hostname, address.port), TIMEOUT) as connection:
            connection.sendall(requests)
            assert connection.makefile("rb").read().count(b"HTTP/1.1 200 OK") == BATCH

    start = time.perf_counter()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(run_batch, range(CONNECTIONS)))
    return CONNECTIONS * BATCH / (time.perf_counter() - start)


def processor_clock(pid):
    """Returns the clock that counts the processor time of a process, on which other load has less effect than on a rate."""
    clock = ctypes.c_int()
    assert ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)) == 0
    return clock.value


def test_rates(cluster, issuer, name):
    url = cluster.start_s3()
    pod = Signer(url).sign_in(issuer.token(name))
    key = Signer(url, *cluster.access_key(name))
    key.client().create_bucket(Bucket="lake")
    key.client().put_object(Bucket="lake", Key="table/data", Body=CONTENT)
    table = key.restricted(
        allow(["s3:PutObject", "s3:DeleteObject"], "lake/table/*"),
        allow("s3:ListBucket", "lake", Condition={"StringLike": {"s3:prefix": "table/*"}}),
        allow("s3:GetBucketLocation", "lake"),
        allow(["s3:GetObject", "s3:GetObjectVersion"], "lake/table/*"),
    )
    # The second series with the key shows the noise.
    signers = {"key": key, "key again": key, "web identity": pod, "session policy": table}
    clock = processor_clock(cluster.processes["s3"].pid)
    kinds = list(signers)
    for method in "HEAD", "GET":
        rates = {kind: [] for kind in kinds}
        costs = {kind: [] for kind in kinds}
        deadline = time.monotonic() + SECONDS
        for first in itertools.cycle(range(len(kinds))):
            for kind in kinds[first:] + kinds[:first]:
                start = time.clock_gettime(clock)
                rates[kind].append(rate(signers[kind], method))
                costs[kind].append((time.clock_gettime(clock) - start) / (CONNECTIONS * BATCH))
            if time.monotonic() > deadline:
                break
        for kind in kinds:
            ratio = statistics.median(value / baseline for value, baseline in zip(rates[kind], rates["key"]))
            print(
                f"{method:4} {kind:14} {statistics.median(rates[kind]):6.0f} requests/s, {ratio:6.1%} of the rate with a key, "
                f"{statistics.median(costs[kind]) * 1e6:5.0f} us of the gateway's processor time each"
            )
