"""Searches the lives of accounts for a right that the model denies, or a refusal that it does not. ASHLAR_ACCOUNTS_SECONDS extends the search."""

import itertools
import os
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from account_model import ADMIN_GROUP, GROUPS, REQUIRED_CLAIM, Account, history, shrink
from harness.issuer import next_second
from harness.seeds import seed

LENGTH = 16
# Histories mostly wait for the next second, so several run at once. Each is also a bystander of the others.
CONCURRENT = 6
NUMBERS = itertools.count(1)


@pytest.fixture(scope="module")
def cluster(start_cluster, issuer):
    started = start_cluster(issuer.provider(admin_group=ADMIN_GROUP, required_claims=REQUIRED_CLAIM))
    started.run("admin", "supergroup", "900")
    started.pod(issuer.token("founder", groups=list(GROUPS), **REQUIRED_CLAIM)).run("whoami")
    for position, group in enumerate([ADMIN_GROUP, *GROUPS]):
        assert started.attempt("fs", "put", "-", f"/{position}", stdin=f"{group}\n").returncode == 0
        started.run("fs", "chmod", "640", f"/{position}")
        # Where the group is missing, the search must find that its members are refused.
        started.attempt("fs", "chown", f"root:{GROUPS.get(group, 'root')}", f"/{position}")
    return started


def readable(person):
    """Returns the groups whose files a person can read."""
    attempts = (person.attempt("fs", "cat", f"/{position}") for position in range(1 + len(GROUPS)))
    return {done.stdout.strip() for done in attempts if done.returncode == 0}


def first_difference(cluster, issuer, steps):
    """Runs a history with a new person, and describes the first step after which the cluster differs from the model."""
    name = f"person{next(NUMBERS)}"
    account = Account()
    pods = {0: cluster.pod(issuer.token(name, **REQUIRED_CLAIM))}
    pods[0].run("whoami")
    key = cluster.key_holder(name)
    for now, step in enumerate(steps, 1):
        next_second()
        token = account.token_of(step, now)
        if token is None:
            subject = ["--provider=corp", f"--subject=sub-{name}"] if step.kind.endswith("trust") else []
            done = cluster.attempt("admin", "user", step.kind, name, *subject)
            expected = account.operate(step.kind, now)
        else:
            groups = {"_claim_names": {"groups": "elsewhere"}} if token.groups is None else {"groups": sorted(token.groups)}
            if token.issued not in pods:
                pods[token.issued] = cluster.pod(issuer.token(name, **groups, **(REQUIRED_CLAIM if token.is_admitted else {})))
            done = pods[token.issued].attempt("whoami")
            expected = account.present(token, now)
        if (done.returncode == 0) != expected:
            return f"step {now} should {'succeed' if expected else 'fail'}: {done.stdout}{done.stderr}"
        for holder in [key, pods[token.issued]] if token and expected else [key]:
            if (found := readable(holder)) != account.readable():
                return f"after step {now}, a {'key' if holder is key else 'token'} reads {sorted(found)}, and should read {sorted(account.readable())}"
    return None


def test_rights_follow_the_model(cluster, issuer):
    deadline = time.monotonic() + int(os.environ.get("ASHLAR_ACCOUNTS_SECONDS", "0"))
    for first in itertools.count(seed(1), CONCURRENT):
        histories = {number: history(number, LENGTH) for number in range(first, first + CONCURRENT)}
        with ThreadPoolExecutor(CONCURRENT) as pool:
            differences = list(pool.map(lambda steps: first_difference(cluster, issuer, steps), histories.values()))
        for (number, steps), difference in zip(histories.items(), differences, strict=True):
            if difference:
                shortest = shrink(steps, lambda steps: first_difference(cluster, issuer, steps) is not None)
                pytest.fail(f"seed {number}: {difference}\nin short, {shortest}: {first_difference(cluster, issuer, shortest)}")
        if time.monotonic() >= deadline:
            break
