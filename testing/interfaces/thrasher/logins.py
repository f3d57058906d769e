"""The identity provider of a cluster with single sign-on, and the credentials of its users."""

import time
from pathlib import Path

import boto3
from botocore.config import Config
from harness import settings
from harness.issuer import Issuer, next_second
from harness.person import Person

from .users import ROOT, USERS, User

# Long-lived clients renew several times in a trial.
LOGIN_SECONDS = 10
# The age at which temporary credentials are replaced.
RENEWAL_SECONDS = 5
TOKEN_SECONDS = 86400
PROVIDER = "corp"


class Logins:
    """Each user has a login of the device flow, a token file and temporary credentials. Root's login is for shared mounts."""

    def __init__(self, ashlar: str, directory: Path, issuer: Issuer) -> None:
        self.issuer = issuer
        self.issuer.token_lifetime = TOKEN_SECONDS
        self.people = {user: Person(ashlar, directory / f"home-{user.name}") for user in USERS.values()}
        self._temporary: dict[User, tuple[float, tuple[str, ...]]] = {}

    def namenode_settings(self) -> list[str | settings.Table]:
        return [self.issuer.provider(PROVIDER, create_users=False), {"namenode": {"login_lifetime": f"{LOGIN_SECONDS}s"}}]

    def trust_arguments(self, user: User) -> list[str]:
        return ["admin", "user", "trust", user.name, f"--provider={PROVIDER}", f"--subject=sub-{user.name}"]

    def prepare(self, user: User, cluster: settings.Table) -> None:
        """Creates the home directory of a user, and signs the user in."""
        person = self.people[user]
        person.home.mkdir()
        settings.write(person.config, {key: cluster[key] for key in ("namenodes", "cluster_key")})
        self.sign_in(user)

    def sign_in(self, user: User) -> None:
        """Authenticates a user at the provider, later than any revocation."""
        next_second()
        self.people[user].write_token(self.issuer.token(user.name))
        self._temporary.pop(user, None)
        if user != ROOT:
            self.people[user].login(self.issuer, user.name)

    def stop_renewals(self, user: User) -> None:
        self.issuer.revoke(user.name)
        self.people[user].write_token(self.issuer.token(user.name, lifetime=-TOKEN_SECONDS))

    def config_text(self, user: User, has_token_file: bool) -> str:
        person = self.people[user]
        return person.config.read_text() + (f'[credentials]\ntoken_file = "{person.token_file}"\n' if has_token_file else "")

    def temporary_credentials(self, user: User, gateway: str) -> tuple[str, ...]:
        """Returns an access key, its secret and its session token."""
        if user not in self._temporary or time.monotonic() > self._temporary[user][0]:
            sts = boto3.client("sts", "us-east-1", endpoint_url=f"http://{gateway}", config=Config(retries={"total_max_attempts": 1}, proxies={}))
            role = {"RoleArn": "arn:aws:iam::000000000000:role/thrasher", "RoleSessionName": "thrasher"}
            issued = sts.assume_role_with_web_identity(**role, WebIdentityToken=self.people[user].token_file.read_text())["Credentials"]
            self._temporary[user] = time.monotonic() + RENEWAL_SECONDS, (issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"])
        return self._temporary[user][1]
