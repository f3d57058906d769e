"""Hadoop's client with Kerberos and delegation tokens."""

from harness import kdc
from harness.commands import ASHLAR
from harness.hadoop import Hadoop, HdfsCluster
from hdfs_support import JAVA


def test_tickets_and_tokens_are_accepted(tmp_path, monkeypatch):
    principal = f"nn/localhost@{kdc.REALM}"
    settings = f"""superusers = ["hdfs"]
proxy_users = {{ yarn = ["*"] }}
kerberos = {{ keytab = "{tmp_path}/kdc/gateway.keytab", principal = "{principal}" }}"""
    keytabs = {"gateway.keytab": ["nn/localhost", "HTTP/localhost"], "users.keytab": ["hdfs", "yarn", "ann"]}
    with kdc.realm(tmp_path / "kdc", keytabs) as config, HdfsCluster(ASHLAR, tmp_path / "cluster", 1, 1, settings) as cluster:
        monkeypatch.setenv("KRB5_CONFIG", str(config))
        monkeypatch.setenv("KRB5RCACHEDIR", str(tmp_path))
        cluster.start()
        for uid, name in enumerate(["ann", "yarn"], start=5001):
            cluster.run("admin", "user", "add", name, f"--uid={uid}")
        secure = {"hadoop.security.authentication": "kerberos", "dfs.namenode.kerberos.principal": principal, "dfs.data.transfer.protection": "authentication"}
        secure |= {"test.keytab": f"{tmp_path}/kdc/users.keytab", "test.webhdfs": f"webhdfs://localhost:{cluster.ports['hd1']}"}
        Hadoop(tmp_path / "hadoop", cluster.properties() | secure).junit(JAVA / "KerberosTests.java", f"-Djava.security.krb5.conf={config}")
