"""What an import does with encryption, and with settings, policies and archives that it cannot use."""

import json
import os
import shlex

import botocore
import pytest
from s3_calls import keys, new_bucket, refused
from s3_probes import policy
from s3_sources import histories, store_in_parts


def test_encrypted_objects_are_never_stored_in_plain(cluster, s3, minio):
    mixed, encrypted = new_bucket(minio.s3), new_bucket(minio.s3, "Enabled")
    minio.s3.put_object(Bucket=mixed, Key="plain", Body=b"plain")
    minio.s3.put_object(Bucket=mixed, Key="secret", Body=b"secret", ServerSideEncryption="AES256")
    minio.mc("encrypt", "set", "sse-s3", f"old/{encrypted}")
    store_in_parts(minio.s3, encrypted, "parts", [os.urandom(5 << 20), b"end"])
    selection = [f"--bucket={mixed}", f"--bucket={encrypted}"]
    for mode in (["--check"], []):
        assert minio.run_import(*selection, *mode, status=1).count("has no master key") == 2
    assert keys(s3, mixed) == ["plain"]

    cluster.use_master_key()
    cluster.restart()
    minio.run_import(*selection, "--finish")
    for bucket in (mixed, encrypted):
        assert histories(s3, bucket) == histories(minio.s3, bucket)
    assert s3.get_bucket_encryption(Bucket=encrypted)["ServerSideEncryptionConfiguration"]["Rules"]


def test_settings_without_an_equivalent_are_listed(cluster, s3, minio):
    bucket = new_bucket(minio.s3)
    minio.s3.put_object(Bucket=bucket, Key="key", Body=b"", StorageClass="REDUCED_REDUNDANCY")
    minio.mc("version", "enable", f"old/{bucket}", "--excluded-prefixes=tmp/")
    minio.mc("ilm", "rule", "add", f"old/{bucket}", "--expire-days=9", "--expire-all-object-versions")
    document = json.loads(policy(("Allow", "GetObject", f"{bucket}/*"), ("Deny", "GetObject", f"{bucket}/*"), Principal="*"))
    document["Statement"][1]["Condition"] = {"StringEquals": {"jwt:sub": "ann"}}
    minio.s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps(document))
    for mode in ("--check", "--finish"):
        output = minio.run_import(f"--bucket={bucket}", mode, status=1)
        assert all(text in output for text in ("versioning", "lifecycle rule", "jwt:sub", "the bucket is private", "REDUCED_REDUNDANCY")), output
    refused(403, "AccessDenied", cluster.client(signature_version=botocore.UNSIGNED).get_object, Bucket=bucket, Key="key")
    refused(404, "NoSuchLifecycleConfiguration", s3.get_bucket_lifecycle_configuration, Bucket=bucket)


@pytest.mark.parametrize("kind", ["empty", "truncated", "of buckets"])
def test_wrong_archive_is_named_and_nothing_is_written(cluster, minio, tmp_path, kind):
    new_bucket(minio.s3)
    minio.mc("admin", "cluster", "bucket", "export", "old")
    content = (cluster.root / "old-bucket-metadata.zip").read_bytes()
    (archive := tmp_path / "accounts.zip").write_bytes({"empty": b"", "truncated": content[:-30], "of buckets": content}[kind])
    assert str(archive) in minio.run_import(f"--accounts={archive}", f"--output={tmp_path}/output", status=2)
    assert not (tmp_path / "output").exists()


def test_doctor_names_a_bucket_until_its_import_is_finished(cluster, minio):
    finished, abandoned = new_bucket(minio.s3), new_bucket(minio.s3)
    minio.run_import(f"--bucket={finished}", f"--bucket={abandoned}")
    [finding] = cluster.findings("unfinished-import", finished)
    minio.run_import(*shlex.split(finding["commands"][0].partition(" SOURCE ")[2]))
    assert not cluster.findings("unfinished-import", finished) and cluster.findings("unfinished-import", abandoned)
    cluster.run("fs", "setfattr", "-x", "trusted.s3.import", f"/s3/{abandoned}")
    assert not cluster.findings("unfinished-import", abandoned)


def test_quota_applies_after_the_last_round(cluster, s3, minio):
    bucket = new_bucket(minio.s3)
    minio.s3.put_object(Bucket=bucket, Key="old", Body=bytes(600_000))
    minio.mc("quota", "set", f"old/{bucket}", "--size=1MiB")
    minio.mc("admin", "cluster", "bucket", "export", "old")
    minio.run_import(f"--bucket={bucket}", "--finish", f"--settings={cluster.root}/old-bucket-metadata.zip")
    s3.put_object(Bucket=bucket, Key="fits", Body=bytes(300_000))
    refused(403, "QuotaExceeded", s3.put_object, Bucket=bucket, Key="too-much", Body=bytes(300_000))
