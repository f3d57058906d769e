"""Master keys in a real Vault, which is made slow, absent and refusing."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.disk_search import search
from harness.ports import reserve_ports
from harness.wait import TIMEOUT, wait_until
from keyed_cluster import key_file, write_secret
from token_reviewer import TokenReviewer
from vault import Vault, VaultProxy
from vault_cluster import VaultCluster, address_of

OFTEN = {"refresh_interval": "200ms"}
NEVER = {"refresh_interval": "24h"}


@pytest.fixture(scope="module")
def vault(tmp_path_factory):
    with Vault(tmp_path_factory.mktemp("vault")) as server:
        server.start()
        yield server


@pytest.fixture
def proxy(vault):
    with VaultProxy(vault) as server:
        server.start()
        yield server


def test_requests_and_failover_never_call_vault(start_cluster, proxy):
    cluster = start_cluster({"vault": proxy.create_key() | {"namespace": "team/"}} | NEVER, namenodes=3)
    # A member that was not running yet at the creation of `s3` unwraps it by itself.
    wait_until("the key s3 exists", cluster.named_keys, TIMEOUT)
    cluster.start()
    cluster.fill("k")
    proxy.requests.clear()
    cluster.encryption("rotate", "k")
    assert proxy.requests[:4] == ["team"] * 4, "one request wraps, and each member unwraps"
    proxy.requests.clear()
    cluster.write_samples("/k/new-")
    cluster.kill(cluster.leader())
    cluster.check_samples("/k/")
    cluster.encryption("disable", "k")
    cluster.encryption("enable", "k")
    cluster.check_samples("/k/new-")
    assert proxy.requests == []


def test_loss_of_the_leader_during_creation_leaves_nothing(start_cluster, proxy):
    cluster = start_cluster({"vault": proxy.create_key()} | NEVER, namenodes=3)
    wait_until("the key s3 exists", cluster.named_keys, TIMEOUT)
    cluster.start()
    proxy.requests.clear()
    # The wrapping and two members get their answers, and the third one waits.
    proxy.delay, proxy.undelayed = TIMEOUT, 3
    with ThreadPoolExecutor() as pool:
        creation = pool.submit(cluster.refusal, "admin", "encryption", "create", "k")
        wait_until("all members unwrap", lambda: len(proxy.requests) >= 4, TIMEOUT)
        cluster.kill(cluster.leader())
        creation.result()
    proxy.delay = 0
    cluster.fill("k")
    cluster.restart()
    cluster.check_samples("/k/")


def test_outages_only_alert_until_a_restart(start_cluster, vault, proxy):
    encryption = {"vault": proxy.create_key() | {"timeout": "3s"}} | OFTEN
    cluster = start_cluster(encryption)
    cluster.fill("k")

    def check_outage(message):
        assert cluster.wait_for_finding("key-service", message)["severity"] == "notice"
        cluster.check_samples("/k/")

    proxy.delay = 6
    check_outage("no answer within 3 s")
    proxy.delay = 0
    vault.call("sys/seal")
    try:
        check_outage("status 503")
    finally:
        vault.call("sys/unseal", key=vault.unseal_key)
    for proxy.answer, message in [((403, b"<html>"), "status 403"), ((200, b" " * (1 << 20)), "exceeds")]:
        check_outage(message)
    proxy.answer = None
    proxy.close()
    check_outage("Connection refused")
    cluster.wait_for_gauges(master_key_failing=1, unavailable_keys=0)
    cluster.write_samples("/k/new-")
    assert "unreachable" in cluster.refusal("admin", "encryption", "rotate", "k")

    cluster.restart_with(encryption)
    cluster.wait_for_finding("unavailable-key", "Connection refused")
    cluster.check_refused("/k/", "unavailable")
    proxy.start()
    cluster.wait_for_gauges(master_key_failing=0, unavailable_keys=0)
    cluster.check_samples("/k/new-")


def test_members_with_keys_lead_and_are_not_stopped_during_an_outage(start_cluster, proxy):
    encryption = {"vault": proxy.create_key()} | NEVER
    cluster = start_cluster(encryption, namenodes=3)
    cluster.fill("k")
    cluster.run("admin", "raft", "transfer", "2")
    cluster.run("admin", "ok-to-stop", "nn1")
    proxy.close()
    assert "would lack encryption keys" in cluster.refusal("admin", "ok-to-stop", "nn1")
    cluster.check_samples("/k/")
    cluster.restart_with(encryption, "nn1")
    cluster.wait_for_finding("unavailable-key", "Connection refused")
    assert "it lacks encryption keys" in cluster.refusal("admin", "raft", "transfer", "1")
    cluster.check_samples("/k/")
    assert cluster.status()["health"] == "degraded"
    assert [cluster.is_ready(name) for name in cluster.namenodes] == [False, True, True]
    # Once no member has the keys, a rolling update must be able to bring other settings.
    cluster.restart_with(encryption)
    wait_until("all members are ready", lambda: all(map(cluster.is_ready, cluster.namenodes)), TIMEOUT)
    assert cluster.status()["health"] == "unavailable"


def test_read_after_crash_waits_for_slow_vault(start_cluster, proxy):
    encryption = {"vault": proxy.create_key()} | NEVER
    cluster = start_cluster(encryption)
    cluster.fill("k")
    proxy.delay = 2
    cluster.restart_with(encryption)
    cluster.check_samples("/k/")


def test_refusal_removes_keys_until_it_ends(start_cluster, vault):
    settings = vault.create_key()
    transit_key = f"transit/keys/{settings['key']}"
    cluster = start_cluster({"vault": settings} | OFTEN)
    cluster.fill("k")
    token = settings["token_file"].read_text().strip()
    vault.call("auth/token/revoke", token=token)
    assert cluster.wait_for_finding("unavailable-key", "permission denied")["severity"] == "unavailable"
    cluster.check_refused("/k/", "unavailable")
    vault.issue_token(settings["key"])
    cluster.wait_for_gauges(unavailable_keys=0)

    # Vault refuses only some items of the batch.
    vault.call(f"{transit_key}/rotate")
    cluster.fill("new")
    vault.call(f"{transit_key}/config", min_decryption_version=2)
    cluster.wait_for_finding("unavailable-key", "(s3, k)")
    cluster.check_samples("/new/")
    vault.call(f"{transit_key}/config", min_decryption_version=1)
    cluster.wait_for_gauges(unavailable_keys=0)
    cluster.encryption("rewrap")
    vault.call(f"{transit_key}/config", min_decryption_version=2)
    cluster.restart()
    cluster.check_samples("/k/")

    version = f"vault:transit/{settings['key']}@v2"
    assert cluster.attempt("admin", "backup", cluster.root / "backup").stderr.endswith(f": {version}\n")
    assert cluster.named_keys()["k"]["master_key_versions"] == [version]
    (cluster.root / "report").write_text(cluster.run("admin", "check-config", cluster.config_file("nn1")))
    cluster.kill(*cluster.servers)
    assert search([cluster.root], {"token": token[-32:].encode(), "control": str(settings["token_file"]).encode()}).keys() == {"control"}


def test_token_is_renewed_and_its_end_is_reported(start_cluster, vault):
    settings = vault.create_key()
    cluster = start_cluster({"vault": settings} | OFTEN)
    cluster.fill("k")
    token = vault.call("auth/token/create", policies=[settings["key"]], ttl="20s", explicit_max_ttl="30s")["auth"]["client_token"]
    write_secret(settings["token_file"], token).chmod(0o640)
    wait_until("the token is renewed", lambda: "last_renewal" in vault.call("auth/token/lookup", token=token)["data"], TIMEOUT)
    cluster.wait_for_finding("key-service", "expires in")
    vault.issue_token(settings["key"])
    cluster.wait_for_gauges(master_key_failing=0, unavailable_keys=0)
    cluster.check_samples("/k/")


def test_login_is_repeated_at_another_address(start_cluster, vault, tmp_path):
    settings = vault.create_key()
    del settings["token_file"]
    vault.call("sys/auth/machines", type="approle")
    vault.call("auth/machines/role/ashlar", token_policies=[settings["key"]], role_id="namenodes")
    secret = write_secret(tmp_path / "secret-id", vault.call("auth/machines/role/ashlar/secret-id")["data"]["secret_id"])
    login = {"auth": "approle", "auth_mount": "machines", "auth_role": "namenodes", "auth_secret_file": secret}
    cluster = start_cluster({"vault": settings | login | {"address": [f"http://127.0.0.1:{reserve_ports()}", settings["address"]]}} | NEVER)
    cluster.fill("k")
    vault.call("sys/leases/revoke-prefix/auth/machines/login", sync=True)
    assert "version 2" in cluster.encryption("rotate", "k")
    vault.call("auth/machines/role/ashlar/secret-id/destroy", secret_id=secret.read_text().strip())
    vault.call("sys/leases/revoke-prefix/auth/machines/login", sync=True)
    assert "is refused" in cluster.refusal("admin", "encryption", "rotate", "k")


def test_namenode_uses_a_standby_and_passes_a_sealed_server(start_cluster, tmp_path):
    with VaultCluster(tmp_path) as vault:
        vault.start()
        active, standby, _ = vault.ports
        settings = vault.create_key()
        del settings["ca_file"]
        cluster = start_cluster({"vault": settings | {"address": address_of(standby)}} | OFTEN)
        cluster.fill("k")
        assert vault.active_port() == active
        vault.call("sys/seal")
        wait_until("a standby has taken over", lambda: vault.active_port() not in (None, active), TIMEOUT)
        cluster.check_samples("/k/")
        cluster.restart_with({"vault": settings | {"address": list(map(address_of, vault.ports))}} | OFTEN)
        cluster.wait_for_gauges(master_key_failing=0, unavailable_keys=0)
        cluster.check_samples("/k/")
        assert "version 2" in cluster.encryption("rotate", "k")


def test_namenode_logs_in_with_a_service_account(start_cluster, vault, tmp_path):
    settings = vault.create_key()
    del settings["token_file"]
    with TokenReviewer() as reviewer:
        vault.call("sys/auth/kubernetes", type="kubernetes")
        vault.call("auth/kubernetes/config", kubernetes_host=reviewer.start(), kubernetes_ca_cert=vault.ca_file.read_text(), disable_local_ca_jwt=True)
        binding = {"bound_service_account_names": ["ashlar-namenode"], "bound_service_account_namespaces": ["ashlar"], "audience": "vault"}
        vault.call("auth/kubernetes/role/ashlar", token_policies=[settings["key"]], **binding)
        token = write_secret(tmp_path / "token", reviewer.issue("ashlar-namenode"))
        token.chmod(0o644)
        cluster = start_cluster({"vault": settings | {"auth": "kubernetes", "auth_role": "ashlar", "auth_secret_file": token}} | NEVER)
        cluster.fill("k")
        for account, is_accepted in ("another", False), ("ashlar-namenode", True):
            write_secret(token, reviewer.issue(account))
            vault.call("sys/leases/revoke-prefix/auth/kubernetes/login", sync=True)
            assert (cluster.attempt("admin", "encryption", "rotate", "k").returncode == 0) == is_accepted


def test_reload_is_refused_if_it_would_lose_keys(start_cluster, vault, proxy, tmp_path):
    settings = proxy.create_key()
    cluster = start_cluster({"vault": settings} | OFTEN)
    cluster.fill("k")
    cluster.configure({"namenode": {"encryption": {"vault": {"token_file": write_secret(tmp_path / "token", "wrong")}}}})
    assert "is refused" in cluster.refusal("admin", "encryption", "rewrap", "--reload")
    cluster.encryption("rotate", "k")
    # The key service is gone for ever.
    proxy.close()
    cluster.configure({"namenode": {"encryption": {"vault": None} | key_file(tmp_path / "master.key")}})
    cluster.encryption("rewrap", "--reload")
    cluster.wait_for_gauges(master_key_failing=0, unavailable_keys=0)
    cluster.restart()
    cluster.check_samples("/k/")


def test_rewrap_moves_between_file_and_vault(start_cluster, vault, tmp_path):
    vault.call("sys/mounts/other/engine", type="transit")
    in_vault = {"vault": vault.create_key("other/engine") | {"mount": "other/engine"}}
    cluster = start_cluster({"vault": in_vault["vault"] | {"ca_file": None}})
    cluster.wait_for_finding("key-service", "set ca_file")
    first, last = key_file(tmp_path / "first"), key_file(tmp_path / "last")
    cluster.restart_with(first)
    cluster.start()
    cluster.fill("k")
    for previous, current, prefix in [(first, in_vault, "vault:other/engine/"), (in_vault, last, "file:")]:
        cluster.restart_with(current | {"previous": [previous]})
        cluster.wait_for_gauges(unavailable_keys=0)
        cluster.encryption("rewrap")
        assert [name.startswith(prefix) for name in cluster.master_keys()] == [True]
    cluster.restart_with(last)
    cluster.check_samples("/k/")
