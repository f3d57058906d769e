"""Objects are whole or absent, also if their gateway is killed or they are overwritten."""

import concurrent.futures
import hashlib
import http.client
import random
import urllib.parse

from botocore.exceptions import BotoCoreError, ClientError
from harness.seeds import seed
from harness.wait import TIMEOUT
from s3_calls import keys

PART = 5 << 20
VICTIM = "s3-victim"


def start_victim(cluster):
    """Starts the gateway that a test kills, and returns its client."""
    # A failed test may have left it running.
    cluster.kill(*cluster.processes.keys() & {VICTIM})
    return cluster.client(cluster.start_s3(name=VICTIM))


def send_half(gateway, operation, body, **names):
    """Sends the head and the first half of a request, and gives the connection."""
    url = urllib.parse.urlsplit(gateway.generate_presigned_url(operation, Params=names, ExpiresIn=3600))
    connection = http.client.HTTPConnection(url.hostname, url.port, timeout=TIMEOUT)
    connection.putrequest("PUT", f"{url.path}?{url.query}")
    connection.putheader("Content-Length", str(len(body)))
    connection.endheaders()
    connection.send(body[:len(body) // 2])
    return connection


def test_killed_gateway_leaves_no_partial_upload(cluster, s3, bucket):
    victim = start_victim(cluster)
    one, two = random.Random(1).randbytes(PART), random.Random(2).randbytes(PART + 17)
    upload = victim.create_multipart_upload(Bucket=bucket, Key="whole")["UploadId"]
    name = {"Bucket": bucket, "Key": "whole", "UploadId": upload}
    etags = [victim.upload_part(PartNumber=1, Body=one, **name)["ETag"]]
    half_sent = [send_half(victim, "upload_part", two, PartNumber=2, **name),
                 send_half(victim, "put_object", two, Bucket=bucket, Key="lost")]
    cluster.kill(VICTIM)
    for connection in half_sent:
        try:
            connection.send(two[len(two) // 2:])
            raise AssertionError(f"a killed gateway has answered {connection.getresponse().status}")
        except (OSError, http.client.HTTPException):
            connection.close()
    # The part that was acknowledged is there, through the gateway that lives; of the others there is nothing.
    assert [part["PartNumber"] for part in s3.list_parts(**name)["Parts"]] == [1]
    assert not s3.list_objects_v2(Bucket=bucket).get("Contents")
    etags.append(s3.upload_part(PartNumber=2, Body=two, **name)["ETag"])
    parts = {"Parts": [{"PartNumber": at, "ETag": etag} for at, etag in enumerate(etags, 1)]}
    done = s3.complete_multipart_upload(MultipartUpload=parts, **name)
    assert s3.get_object(Bucket=bucket, Key="whole")["Body"].read() == one + two
    # A client that lost the response repeats the request through a third gateway.
    third = start_victim(cluster)
    assert third.complete_multipart_upload(MultipartUpload=parts, **name)["ETag"] == done["ETag"]
    cluster.kill(VICTIM)
    s3.delete_object(Bucket=bucket, Key="whole")
    assert not keys(s3, bucket)


def test_completion_is_atomic_when_the_gateway_is_killed(cluster, s3, bucket):
    """A gateway is killed at a random moment while objects are completed through it. Each is then whole, or can be completed."""
    dice = random.Random(seed(7))
    for round_ in range(3):
        victim = start_victim(cluster)
        uploads = {}
        for at in range(12):
            key, body = f"{round_}/{at}", dice.randbytes(1000 + at)
            upload = victim.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]
            etag = victim.upload_part(Bucket=bucket, Key=key, UploadId=upload, PartNumber=1, Body=body)["ETag"]
            uploads[key] = (upload, body, {"Parts": [{"PartNumber": 1, "ETag": etag}]})

        def complete(gateway, key):
            upload, _, parts = uploads[key]
            try:
                return gateway.complete_multipart_upload(Bucket=bucket, Key=key, UploadId=upload, MultipartUpload=parts)
            except BotoCoreError:
                return None

        with concurrent.futures.ThreadPoolExecutor(12) as pool:
            futures = [pool.submit(complete, victim, key) for key in uploads]
            next(concurrent.futures.as_completed(futures))
            cluster.kill(VICTIM)
            acknowledged = [request.result() is not None for request in futures]
        for is_acknowledged, (key, (_, body, _)) in zip(acknowledged, uploads.items()):
            if is_acknowledged:
                assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body, "what was acknowledged is there"
            etag = complete(s3, key)["ETag"]
            assert etag == f'"{hashlib.md5(hashlib.md5(body).digest()).hexdigest()}-1"'
            assert s3.get_object(Bucket=bucket, Key=key)["Body"].read() == body
            s3.delete_object(Bucket=bucket, Key=key)
    assert not s3.list_multipart_uploads(Bucket=bucket).get("Uploads")
    assert not keys(s3, bucket)


def test_put_is_atomic_when_the_gateway_is_killed(cluster, s3, bucket):
    """Clients put and overwrite objects through a gateway that is killed and started again. What was acknowledged is there, and what
    was not is whole or not there; the other gateway never stops to serve."""
    dice = random.Random(seed(11))
    # By key: every content that was ever sent, and those that may be there, oldest first.
    sent: dict[str, list[bytes]] = {f"k/{at}": [] for at in range(8)}
    allowed: dict[str, list[bytes | None]] = {key: [None] for key in sent}
    for round_ in range(4):
        victim = start_victim(cluster)

        def put(key):
            for turn in range(6):
                content = hashlib.sha256(f"{key} {round_} {turn}".encode()).digest() * (40 if turn % 2 else 40_000)
                sent[key].append(content)
                try:
                    victim.put_object(Bucket=bucket, Key=key, Body=content)
                except (BotoCoreError, ClientError):
                    allowed[key].append(content)
                    return
                allowed[key] = [content]

        with concurrent.futures.ThreadPoolExecutor(len(sent)) as pool:
            futures = [pool.submit(put, key) for key in sent]
            for _ in range(dice.randrange(3, 12)):
                # The gateway that lives serves meanwhile, and gives whole versions only.
                key = dice.choice(list(sent))
                try:
                    got = s3.get_object(Bucket=bucket, Key=key)["Body"].read()
                    assert got in sent[key], f"{key} is a mixture"
                except s3.exceptions.NoSuchKey:
                    pass
            cluster.kill(VICTIM)
            for done in futures:
                done.result()
        for key, contents in allowed.items():
            try:
                got = s3.get_object(Bucket=bucket, Key=key)["Body"].read()
            except s3.exceptions.NoSuchKey:
                got = None
            assert got in contents, f"round {round_}: {key} is not what was acknowledged"
            # The last put of the killed gateway may still be waiting for its commit.
            del contents[:contents.index(got)]
    for key in sent:
        s3.delete_object(Bucket=bucket, Key=key)
    assert not keys(s3, bucket)


def test_read_during_overwrite_returns_one_version(s3, bucket):
    versions = {f'"{hashlib.md5(body).hexdigest()}"': body for body in (random.Random(at).randbytes(3_000_000 + at) for at in range(3))}
    bodies = list(versions.values())
    s3.put_object(Bucket=bucket, Key="hot", Body=bodies[0])
    slow = s3.get_object(Bucket=bucket, Key="hot")
    first_bytes = slow["Body"].read(10_000)

    def write(first):
        for turn in range(8):
            s3.put_object(Bucket=bucket, Key="hot", Body=bodies[(first + turn) % 3])

    def read():
        for _ in range(10):
            got = s3.get_object(Bucket=bucket, Key="hot")
            assert got["Body"].read() == versions[got["ETag"]], "a reader was given a mixture"

    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        for done in [pool.submit(write, 1), pool.submit(write, 2)] + [pool.submit(read) for _ in range(4)]:
            done.result()
    s3.delete_object(Bucket=bucket, Key="hot")
    assert first_bytes + slow["Body"].read() == bodies[0], "who has begun to read reads on, whatever becomes of the object"
    assert not keys(s3, bucket)
