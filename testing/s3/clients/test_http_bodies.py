"""The lengths, digests and framing of request bodies."""

import base64
import binascii
import hashlib
import random
import socket

import pytest
from harness.wait import TIMEOUT
from s3_calls import assert_absent
from s3_wire import content_md5, expect


def test_body_needs_a_length_and_matching_digests(s3, wire, bucket):
    expect(wire.request("PUT", f"/{bucket}/no-length", digest="UNSIGNED-PAYLOAD", length=False), 411, "MissingContentLength")
    expect(wire.request("PUT", f"/{bucket}/no-length", length=False), 411, "MissingContentLength")
    headers, _ = wire.signer().headers("PUT", f"/{bucket}/no-length", {}, "UNSIGNED-PAYLOAD")
    expect(wire.send("PUT", f"/{bucket}/no-length", headers | {"transfer-encoding": "chunked"}, b"x", chunked=True), 411, "MissingContentLength")
    expect(wire.request("PUT", f"/{bucket}/empty", b""), 200)
    for digest in ["", "AAAA", "rubbish!", content_md5(b"x")[:-4]]:
        expect(wire.request("PUT", f"/{bucket}/md5", b"x", {"content-md5": digest}), 400, "InvalidDigest")
    expect(wire.request("PUT", f"/{bucket}/md5", b"x", {"content-md5": content_md5(b"y")}), 400, "BadDigest")
    expect(wire.request("PUT", f"/{bucket}/md5", b"x", digest=hashlib.sha256(b"y").hexdigest()), 400, "XAmzContentSHA256Mismatch")
    expect(wire.request("PUT", f"/{bucket}/md5", b"x", {"x-amz-checksum-crc32": "AAAAAA=="}), 400, "BadDigest")
    expect(wire.request("PUT", f"/{bucket}/md5", b"x", {"x-amz-checksum-crc32": "AAAAAA==", "x-amz-checksum-sha1": "AAAA"}), 400, "InvalidRequest")
    assert_absent(s3, bucket, "md5")
    expect(wire.request("PUT", f"/{bucket}/md5", b"x", {"content-md5": content_md5(b"x")}), 200)


def test_document_digests_are_verified(s3, wire, bucket):
    for key in ["gone/a", "gone/b"]:
        s3.put_object(Bucket=bucket, Key=key, Body=b"1")
    document = b"<Delete><Object><Key>gone/a</Key></Object></Delete>"
    target = f"/{bucket}?delete="
    expect(wire.request("POST", target, document), 400, "InvalidRequest")
    expect(wire.request("POST", target, document, {"content-md5": content_md5(b"another")}), 400, "BadDigest")
    expect(wire.request("POST", target, document, {"content-md5": "short"}), 400, "InvalidDigest")
    expect(wire.request("POST", target, document, {"x-amz-checksum-crc32": "AAAAAA=="}), 400, "BadDigest")
    s3.head_object(Bucket=bucket, Key="gone/a")
    expect(wire.request("POST", target, document, {"content-md5": content_md5(document)}), 200)
    crc = base64.b64encode(binascii.crc32(document).to_bytes(4, "big")).decode()
    expect(wire.request("POST", target, document, {"x-amz-checksum-crc32": crc}), 200)
    assert_absent(s3, bucket, "gone/a")
    tags = b"<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>"
    expect(wire.request("PUT", f"/{bucket}/gone/b?tagging=", tags, {"content-md5": content_md5(b"another")}), 400, "BadDigest")
    assert s3.get_object_tagging(Bucket=bucket, Key="gone/b")["TagSet"] == []
    for body, code in [(b"", "MissingRequestBodyError"), (b"<Tagging>", "MalformedXML"), (b"\xff\xfe", "MalformedXML"),
                       (b"<Other/>", "MalformedXML")]:
        expect(wire.request("PUT", f"/{bucket}/gone/b?tagging=", body), 400, code)
    expect(wire.request("PUT", f"/{bucket}?policy=", b"{]"), 400, "MalformedPolicy")


def test_chunks_and_trailers_are_verified(s3, wire, bucket):
    pieces = [random.Random(2).randbytes(70_000), b"tail"]
    whole = b"".join(pieces)
    crc = base64.b64encode(binascii.crc32(whole).to_bytes(4, "big"))

    def put(framing, make, length=None, **extra_headers):
        signer = wire.signer()
        headers = {"x-amz-decoded-content-length": str(len(whole) if length is None else length), "content-encoding": "aws-chunked", **extra_headers}
        headers, seed = signer.headers("PUT", f"/{bucket}/chunked", headers, framing)
        body = make(signer, seed)
        return wire.send("PUT", f"/{bucket}/chunked", headers | {"content-length": str(len(body))}, body)

    signed, trailed, unsigned = ("STREAMING-AWS4-HMAC-SHA256-PAYLOAD", "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER", "STREAMING-UNSIGNED-PAYLOAD-TRAILER")
    trailer = {"x-amz-trailer": "x-amz-checksum-crc32"}
    valid_trailer = b"x-amz-checksum-crc32:" + crc
    expect(put(signed, lambda signer, seed: signer.chunks(pieces, seed)), 200)
    assert s3.get_object(Bucket=bucket, Key="chunked")["Body"].read() == whole
    assert "ContentEncoding" not in s3.head_object(Bucket=bucket, Key="chunked")
    s3.delete_object(Bucket=bucket, Key="chunked")
    expect(put(trailed, lambda signer, seed: signer.chunks(pieces, seed, valid_trailer), **trailer), 200)
    s3.delete_object(Bucket=bucket, Key="chunked")
    plain = lambda end: lambda signer, seed: f"{len(whole):x}\r\n".encode() + whole + b"\r\n0\r\n" + end
    expect(put(unsigned, plain(valid_trailer + b"\r\n\r\n"), **trailer), 200)
    s3.delete_object(Bucket=bucket, Key="chunked")
    forged = lambda signer, seed: signer.chunks(pieces, "0" * 64)
    expect(put(signed, forged), 403, "SignatureDoesNotMatch")
    expect(put(signed, lambda signer, seed: signer.chunks(pieces, seed).replace(b"tail", b"fail")), 403, "SignatureDoesNotMatch")
    expect(put(trailed, lambda signer, seed: signer.chunks(pieces, seed, b"x-amz-checksum-crc32:AAAAAA=="), **trailer), 400, "BadDigest")
    expect(put(trailed, lambda signer, seed: signer.chunks(pieces, seed, valid_trailer).replace(crc, b"AAAAAA=="), **trailer), 403, "SignatureDoesNotMatch")
    expect(put(unsigned, plain(b"x-amz-checksum-crc32:AAAAAA==\r\n\r\n"), **trailer), 400, "BadDigest")
    expect(put(unsigned, plain(b"\r\n"), **trailer), 400, "MalformedTrailerError")
    expect(put(unsigned, plain(b"x-amz-checksum-sha1:AAAA\r\n\r\n"), **trailer), 400, "MalformedTrailerError")
    expect(put(signed, lambda signer, seed: signer.chunks(pieces, seed), length=len(whole) + 1), 400, "IncompleteBody")
    expect(put(signed, lambda signer, seed: signer.chunks(pieces, seed), length=len(whole) - 1), 400, "IncompleteBody")
    for malformed in [b"zz\r\nabc\r\n", b"5;chunk-signature=\r\nabc", b"\r\n\r\n", b"ffffffffffffffffff\r\n"]:
        expect(put(signed, lambda signer, seed: malformed), 400, "IncompleteBody")
    signer = wire.signer()
    headers, seed = signer.headers("PUT", f"/{bucket}/chunked", {}, signed)
    body = signer.chunks(pieces, seed)
    expect(wire.send("PUT", f"/{bucket}/chunked", headers | {"content-length": str(len(body))}, body), 411, "MissingContentLength")
    assert_absent(s3, bucket, "chunked")


@pytest.mark.usefixtures("ranged")
def test_refused_upload_receives_its_error(s3, wire, bucket):
    body = bytes(9 << 20)
    expect(wire.request("PUT", f"/{bucket}/refused", body, signer=wire.signer(secret="wrong"), digest="UNSIGNED-PAYLOAD"), 403, "SignatureDoesNotMatch")
    expect(wire.request("PUT", f"/{bucket}/ranged", body, {"if-none-match": "*"}, digest="UNSIGNED-PAYLOAD"), 412, "PreconditionFailed")
    headers, _ = wire.signer(secret="wrong").headers("PUT", f"/{bucket}/refused", {}, "UNSIGNED-PAYLOAD")
    headers |= {"content-length": str(len(body)), "expect": "100-continue"}

    def send_headers(headers):
        """Sends a request without its body, and returns the connection and the first response."""
        host, port = wire.host.split(":")
        connection = socket.create_connection((host, int(port)), timeout=TIMEOUT)
        lines = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        connection.sendall(f"PUT /{bucket}/refused HTTP/1.1\r\n{lines}\r\n".encode())
        return connection, connection.recv(65536)

    connection, response = send_headers(headers)
    assert response.startswith(b"HTTP/1.1 403"), response
    connection.close()
    headers, _ = wire.signer().headers("PUT", f"/{bucket}/refused", {}, "UNSIGNED-PAYLOAD")
    connection, response = send_headers(headers | {"content-length": "5", "expect": "100-continue"})
    assert response.startswith(b"HTTP/1.1 100"), response
    connection.sendall(b"12345")
    assert connection.recv(65536).startswith(b"HTTP/1.1 200")
    connection.close()
    assert s3.get_object(Bucket=bucket, Key="refused")["Body"].read() == b"12345"


def test_unauthorized_request_is_refused_before_its_body(wire, bucket):
    for method, target in [("PUT", f"/{bucket}/stalled"), ("POST", f"/{bucket}?delete"), ("PUT", f"/{bucket}/stalled?tagging")]:
        expect(wire.send(method, target, {"host": wire.host, "content-length": "100", "content-md5": "A" * 22 + "=="}, b"<"), 403, "AccessDenied")
