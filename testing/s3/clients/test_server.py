"""The HTTP server of a gateway: TLS, logs, metrics, and the limits for a client."""

import json
import random
import re
import socket
import ssl
import urllib.error
import urllib.parse
import urllib.request
from contextlib import ExitStack

import pytest
from botocore.exceptions import ClientError, SSLError
from harness.wait import TIMEOUT, wait_until
from s3_calls import assert_absent, read, refused

# No timeout expires unless a test shortens it. A closed connection then has only one possible cause, however slow the machine is.
LONG_TIMEOUTS = {"header_timeout": "1h", "idle_timeout": "1h", "body_patience": "1h"}


class TlsGateway:
    def __init__(self, cluster, name, **settings):
        self.log = cluster.log(name)
        self.access_log = cluster.log(f"{name}-access")
        self.url = cluster.start_tls_gateway(name, access_log=self.access_log, **LONG_TIMEOUTS | settings)
        self.context = ssl.create_default_context(cafile=cluster.authority)
        self.client = cluster.client(self.url, verify=str(cluster.authority))

    def get(self, target):
        with urllib.request.urlopen(urllib.parse.urljoin(self.url, target), context=self.context, timeout=TIMEOUT) as response:
            return response.read()

    def connect(self):
        return socket.create_connection(("127.0.0.1", urllib.parse.urlparse(self.url).port), timeout=TIMEOUT)

    def send(self, data):
        """Returns a new connection with TLS that has sent these bytes."""
        connection = self.context.wrap_socket(self.connect(), server_hostname="localhost")
        connection.sendall(data)
        return connection

    def begin_put(self, length, operation="put_object", start="", **parameters):
        url = urllib.parse.urlparse(self.client.generate_presigned_url(operation, Params=parameters, HttpMethod="PUT"))
        return self.send(f"PUT {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\nContent-Length: {length}\r\n\r\n{start}".encode())

    def wait_for_access(self, pattern):
        wait_until(f"the access log has {pattern}", lambda: re.search(pattern, self.access_log.read_text(), re.MULTILINE), tolerate=(FileNotFoundError,))


@pytest.fixture(scope="module")
def gateway(cluster):
    yield TlsGateway(cluster, "s3-tls")
    cluster.kill("s3-tls")


@pytest.fixture
def start_limited(cluster):
    """A function that starts a further gateway with narrow limits."""
    yield lambda **limits: TlsGateway(cluster, "s3-limited", **limits)
    cluster.kill("s3-limited")


@pytest.fixture
def s3(gateway):
    return gateway.client


def is_closed(connection):
    """Returns whether the gateway closes the connection before the socket's timeout."""
    try:
        while connection.recv(65536):
            pass
    except TimeoutError:
        return False
    except OSError:
        pass
    return True


def passes_health_check(connection):
    connection.sendall(b"GET /-/health HTTP/1.1\r\nHost: x\r\n\r\n")
    return connection.recv(1000).startswith(b"HTTP/1.1 200")


def test_tls_serves_clients_that_trust_the_authority(cluster, s3, gateway, bucket):
    body = random.Random(1).randbytes(5_000_000)
    s3.put_object(Bucket=bucket, Key="secure", Body=body, ChecksumAlgorithm="CRC32")
    for client in s3, cluster.client():
        assert read(client, Bucket=bucket, Key="secure") == body
    with pytest.raises(SSLError):
        cluster.client(gateway.url).list_buckets()
    with gateway.connect() as plain:
        assert passes_health_check(plain), "a health check needs no TLS"


def test_policy_distinguishes_tls_from_plain_http(cluster, s3, bucket):
    arn, plain = f"arn:aws:s3:::{bucket}", cluster.client()
    plain.put_object(Bucket=bucket, Key="secure", Body=b"1")
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": {
        "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": [arn, f"{arn}/*"],
        "Condition": {"Bool": {"aws:SecureTransport": "false"}}}}))
    s3.head_object(Bucket=bucket, Key="secure")

    def is_denied():
        try:
            read(plain, Bucket=bucket, Key="secure")
        except ClientError as error:
            return error.response["Error"]["Code"] == "AccessDenied"
        return False

    # A gateway caches the policy for a second.
    wait_until("the other gateway follows the policy", is_denied)
    s3.delete_bucket_policy(Bucket=bucket)


def test_access_log_records_requests_and_follows_rotation(s3, gateway, bucket):
    s3.put_object(Bucket=bucket, Key="logged", Body=b"line")
    read(s3, Bucket=bucket, Key="logged")
    gateway.wait_for_access(rf'^\S+ {bucket} \[\d\d/\w+/\d+:[\d:]+ \+0000\] 127\.0\.0\.1 \d+ [0-9A-F]+ REST\.GET\.OBJECT logged '
                            rf'"GET /{bucket}/logged\S* HTTP/1\.1" 200 - 4 4 \d+ \d+ - "[^"]*" - - SigV4 TLS\S+ AuthHeader '
                            r'\S+ TLSv1\.[23] - -$')
    gateway.access_log.rename(f"{gateway.access_log}.1")
    assert gateway.get(s3.generate_presigned_url("get_object", Params={"Bucket": bucket, "Key": "logged"})) == b"line"
    gateway.wait_for_access("QueryString")
    assert "Signature=" not in gateway.access_log.read_text(), "a reader of the log could use the URL"
    refused(404, "NoSuchKey", s3.get_object, Bucket=bucket, Key="none")
    gateway.wait_for_access(" 404 NoSuchKey ")


def test_denied_request_is_audited(s3, gateway, bucket):
    s3.put_object(Bucket=bucket, Key="secure", Body=b"1")
    with pytest.raises(urllib.error.HTTPError) as caught:
        gateway.get(f"/{bucket}/secure")
    assert caught.value.code == 403
    words = ["s3_gateway::audit", caught.value.headers["x-amz-request-id"], bucket, "GetObject", "AccessDenied"]
    wait_until(f"a line has {words}", lambda: any(all(word in line for word in words) for line in gateway.log.read_text().splitlines()))


def test_metrics_count_requests_and_bytes(s3, gateway, bucket):
    for _ in range(2):
        s3.put_object(Bucket=bucket, Key="counted", Body=bytes(2_500_000))
    read(s3, Bucket=bucket, Key="counted")

    def metric(name):
        found = re.search(rf"^ashlar_s3_{re.escape(name)} (\d+)$", gateway.get("/-/metrics").decode(), re.MULTILINE)
        return int(found[1]) if found else 0

    # A request is counted after its response has been sent.
    wait_until("only the request for the metrics is in flight", lambda: metric("requests_in_flight") == 1)
    wait_until("the writes are counted", lambda: metric('requests_total{operation="PutObject",status="200"}') >= 2)
    wait_until("their bytes are counted", lambda: metric("received_bytes_total") >= 5_000_000)
    wait_until("the read is timed", lambda: metric('request_duration_seconds_bucket{le="60.0",operation="GetObject"}'))
    assert gateway.get("/-/health") == b"ok\n"


def test_oversized_or_slow_header_is_refused(gateway, start_limited):
    with gateway.send(b"GET / HTTP/1.1\r\nHost: localhost\r\nX-Large: " + b"x" * 17_000 + b"\r\n\r\n") as large:
        assert b"RequestHeaderSectionTooLarge" in large.recv(65536)
    limited = start_limited(header_timeout="2s")
    # The timeout also applies to the handshake, which a busy machine can miss.
    with wait_until("a handshake succeeds", lambda: limited.send(b"GET / HTTP/1.1\r\nHost: loc"), tolerate=(OSError,)) as slow:
        assert is_closed(slow)


def test_slow_body_is_aborted(s3, gateway, bucket, start_limited):
    limited = start_limited(body_patience="2s")
    with gateway.begin_put(1, Bucket=bucket, Key="control") as control, limited.begin_put(1_000_000, Bucket=bucket, Key="slow") as slow:
        slow.settimeout(0.2)

        def is_aborted():
            try:
                slow.sendall(b"0123456789")
                assert not slow.recv(65536).startswith(b"HTTP/1.1 200")
            except OSError as error:
                return not isinstance(error, TimeoutError)
            return True

        wait_until("a body of 50 bytes a second is aborted", is_aborted, interval=0)
        # If the setting had no effect, this older and slower request would have been aborted too.
        control.sendall(b"1")
        assert control.recv(65536).startswith(b"HTTP/1.1 200")
    assert_absent(s3, bucket, "slow")


def test_stalled_document_returns_request_timeout(bucket, start_limited):
    # boto3 presigns no operation with a document.
    with start_limited(body_patience="2s").begin_put(100, "delete_bucket_tagging", start="<", Bucket=bucket) as stalled:
        response = stalled.makefile("rb").read()
    assert response.startswith(b"HTTP/1.1 400") and b"RequestTimeout" in response, response


def test_disconnected_upload_leaves_no_object(s3, gateway, bucket):
    with gateway.begin_put(60_000_000, Bucket=bucket, Key="gone") as connection:
        connection.sendall(random.Random(2).randbytes(20_000_000))
    gateway.wait_for_access(rf'^\S+ {bucket} .* REST\.PUT\.OBJECT gone ".*" 4\d\d ')
    assert_absent(s3, bucket, "gone")


def test_connections_per_address_are_limited(start_limited):
    limited = start_limited(connections_per_address=16)
    with ExitStack() as stack:
        held = [stack.enter_context(limited.connect()) for _ in range(24)]
        assert is_closed(held[-1]) and passes_health_check(held[0])
    wait_until("the address is served again", lambda: limited.get("/-/health") == b"ok\n", tolerate=(OSError,))
