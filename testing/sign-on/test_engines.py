"""S3A and Iceberg in one Spark job, which outlives its temporary credentials."""

import subprocess
from pathlib import Path

import pytest
from harness.wait import wait_until
from sts_clients import TOOLS, Gateway, error_of

# The SDK for Java renews credentials with this lifetime every second, so only one request must fit into it.
LIFETIME = "30s"
JOB_TIMEOUT = 900
# Iceberg needs a newer SDK than Hadoop bundles, so its own comes first.
JARS = [
    "iceberg-aws/jars/iceberg-aws-bundle-*.jar",
    "spark-tables/jars/iceberg-spark-*.jar",
    "cookbook-s3a/jars/hadoop-aws-*.jar",
    "cookbook-s3a/jars/bundle-*.jar",
    "cookbook-s3a/jars/analyticsaccelerator-*.jar",
]


def test_spark_with_s3a_and_iceberg_renews_its_credentials(cluster, issuer, name, tmp_path):
    python = TOOLS / "cookbook-spark/bin/python"
    jars = [next(TOOLS.glob(pattern), None) for pattern in JARS]
    if not python.exists() or None in jars:
        pytest.skip("Spark is missing; run scripts/tools.sh hdfs_programs")
    gateway = Gateway(cluster, "s3", max_credential_lifetime=LIFETIME)
    gateway.anonymous.sign_in(issuer.token(name)).client().create_bucket(Bucket=name)
    token_file = tmp_path / "token"
    token_file.write_text(issuer.token(name))
    environment = gateway.pod_environment(token_file) | {
        "PYSPARK_SUBMIT_ARGS": f"--driver-class-path {':'.join(map(str, jars))} pyspark-shell",
        "PYSPARK_PYTHON": str(python),
        "SPARK_LOCAL_IP": "127.0.0.1",
    }
    command = ["timeout", str(JOB_TIMEOUT), python, Path(__file__).with_name("spark_pod.py"), name]
    with subprocess.Popen(command, cwd=tmp_path, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as job:
        assert "PAUSED\n" in job.stdout
        latest = gateway.anonymous.sign_in(issuer.token(name), RoleSessionName="probe").client()
        wait_until("all credentials have expired", lambda: error_of(latest.list_buckets) == "ExpiredToken", JOB_TIMEOUT)
        old_keys = {line.key for line in gateway.lines_of(name)}
        token_file.write_text(issuer.token(name))
        job.communicate("\n")
    assert job.returncode == 0

    def sessions_that_wrote_with_new_keys():
        return {line.session for line in gateway.lines_of(name) if line.operation == "REST.PUT.OBJECT" and line.key not in old_keys}

    wait_until("S3A and Iceberg have written with new credentials", lambda: sessions_that_wrote_with_new_keys() == {"pod", "iceberg"})
