"""A refresh of 100,000 users from slapd, and first sign-ins beside it. With `-s`, it prints the times."""

import json
import statistics
import time

from harness.wait import wait_until
from slapd import Slapd, group_entry, user_dn, user_entry

USERS = 100_000
NEWCOMERS = 20
STAFF, EVERYONE, FIRST_TEAM, TEAMS = 3000, 3001, 4000, 1000
# Only a failing test waits this long.
TIMEOUT = 900


def test_100_000_users_are_refreshed(start_cluster, issuer, tmp_path):
    names = [f"user{number}" for number in range(USERS + 2 * NEWCOMERS)]
    entries = [user_entry(name, 100_000 + number, STAFF) for number, name in enumerate(names)]
    entries += [group_entry(f"team{team}", FIRST_TEAM + team, *names[team::TEAMS]) for team in range(TEAMS)]
    with Slapd("".join(entries) + group_entry("everyone", EVERYONE, *names)) as ldap:
        cluster = start_cluster(issuer.provider())
        cluster.configure(ldap.settings(refresh_interval="1d"))
        cluster.restart()

        def sign_in_seconds(newcomers: list[str]) -> float:
            seconds = []
            for name in newcomers:
                pod = cluster.pod(issuer.token(name))
                start = time.monotonic()
                pod.run("whoami")
                seconds.append(time.monotonic() - start)
            return statistics.median(seconds)

        def show(name: str):
            return cluster.json("admin", "user", "show", name)

        without_users = sign_in_seconds(names[USERS : USERS + NEWCOMERS])
        export = tmp_path / "users.jsonl"
        users = ({"kind": "user", "name": name, "uid": 100_000 + number, "gid": STAFF, "source": "directory"} for number, name in enumerate(names[:USERS]))
        export.write_text("".join(json.dumps(user) + "\n" for user in users))
        start = time.monotonic()
        cluster.run("admin", "user", "import", export)
        imported = time.monotonic()
        ldap.delete(user_dn("user5"))
        # A new leader refreshes at once, in the order of the names.
        cluster.restart()
        restarted = time.monotonic()
        during_refresh = sign_in_seconds(names[USERS + NEWCOMERS :])
        wait_until("the last user has its groups", lambda: show("user99999")["groups"] == [EVERYONE, FIRST_TEAM + 999], TIMEOUT)
        print(f"import {imported - start:.0f} s, refresh that changes all users {time.monotonic() - restarted:.0f} s")
        print(f"median first sign-in: {without_users:.3f} s without users, {during_refresh:.3f} s during the refresh")
        assert [user["name"] for user in cluster.json("admin", "user", "ls") if user["departed"]] == ["user5"]
