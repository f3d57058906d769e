"""A Kerberos realm for tests, from Debian's packages."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.commands import TOOLS
from harness.ports import reserve_ports
from harness.wait import wait_until

REALM = "ASHLAR.TEST"
PROGRAMS = TOOLS / "hdfs-debian/usr"
LIBRARIES = PROGRAMS / "lib" / f"{os.uname().machine}-linux-gnu"


def log_in(directory: Path, keytab: str, principal: str) -> Path:
    """Returns a cache with a ticket of a principal of the realm in `directory`."""
    cache = directory / f"tickets-{principal.replace('/', '-')}"
    if not cache.exists():
        environment = os.environ | {"KRB5_CONFIG": f"{directory}/krb5.conf", "LD_LIBRARY_PATH": str(LIBRARIES)}
        subprocess.run([PROGRAMS / "bin/kinit", "-c", cache, "-kt", directory / keytab, principal], env=environment, check=True)
    return cache


@contextmanager
def realm(directory: Path, keytabs: dict[str, list[str]]) -> Iterator[Path]:
    """Runs a KDC, writes the keys of the principals into each named keytab, and yields the krb5.conf."""
    directory.mkdir()
    port = reserve_ports()
    config = directory / "krb5.conf"
    config.write_text(f"""[libdefaults]
default_realm = {REALM}
dns_lookup_kdc = false
dns_canonicalize_hostname = false
rdns = false
udp_preference_limit = 1
[realms]
{REALM} = {{
kdc = 127.0.0.1:{port}
kdc_listen = ""
kdc_tcp_listen = 127.0.0.1:{port}
database_name = {directory}/principals
key_stash_file = {directory}/stash
}}
[dbmodules]
db_module_dir = {LIBRARIES}/krb5/plugins/kdb
""")
    environment = os.environ | {"KRB5_CONFIG": str(config), "KRB5_KDC_PROFILE": str(config), "LD_LIBRARY_PATH": str(LIBRARIES)}

    def run(program: str, *arguments: str) -> bool:
        return subprocess.run([PROGRAMS / program, *arguments], env=environment, check=program != "bin/kinit", stdout=subprocess.DEVNULL).returncode == 0

    run("sbin/kdb5_util", "create", "-s", "-P", "only-for-this-test")
    for keytab, principals in keytabs.items():
        for principal in principals:
            run("sbin/kadmin.local", "addprinc", "-randkey", principal)
            run("sbin/kadmin.local", "ktadd", "-k", f"{directory}/{keytab}", principal)
    with subprocess.Popen([PROGRAMS / "sbin/krb5kdc", "-n"], env=environment) as server:
        try:
            wait_until("the KDC replies", lambda: run("bin/kinit", "-c", f"{directory}/tickets", "-kt", f"{directory}/{keytab}", principal))
            yield config
        finally:
            server.kill()
