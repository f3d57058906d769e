"""Logins and temporary credentials that end in the middle of a trial. Their user then signs in again."""

import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path

from harness.wait import wait_until

from ..checks import Check, Result, Violation
from ..dice import Dice
from ..interfaces.base import Interface
from ..interfaces.command_line import CommandLine
from ..interfaces.python import Python
from ..interfaces.s3 import connect, translated_errors
from ..logins import LOGIN_SECONDS
from ..steps import Operation, Step
from ..tree import name_of
from ..trial import DEADLINE_SECONDS, Trial, attempt
from ..users import ROOT, USERS, User
from ..world import World
from .base import Feature

# A call that starts this long after the end of its credentials must not succeed.
GRACE_SECONDS = 5
# A client without a valid login may wait, as in an outage. A call that takes longer counts as refused.
BLOCKED_SECONDS = 1
# The clients whose credentials each event ends. Temporary credentials last longer than a trial.
ENDED_CLIENTS = {
    "admin-logout": ("cli", "mount", "python", "s3"),
    "disable": ("cli", "mount", "python", "s3"),
    "logout": ("cli", "mount"),
    "expiry": ("cli", "mount", "python"),
}


class Probes:
    """Writes files to a bucket of its own, with the credentials that a user has at its creation."""

    def __init__(self, world: World, user: User) -> None:
        self.world = world
        self.root = world.create_bucket()
        self.calls: dict[str, Future[Result]] = {}
        s3 = connect(world.gateway("s3", world.relay("s3")), *world.s3_credentials(user))
        self.writers: dict[str, Callable[[str, bytes], object]] = {
            "cli": CommandLine(world, self.root, user).write,
            "mount": lambda name, data: Path(f"{world.personal_mount(user)}{self.root}", name).write_bytes(data),
            "python": Python(world, self.root, user).write,
            "s3": translated_errors()(lambda name, data: s3.put_object(Bucket=name_of(self.root), Key=name, Body=data)),
        }
        world.personal_mount(user)

    def write(self, client: str, timeout: float = DEADLINE_SECONDS) -> bool:
        """Returns whether a write has succeeded in time."""
        name = f"{client}-{len(self.calls)}"
        call = self.calls[name] = Future()
        threading.Thread(target=lambda: call.set_result(attempt(lambda: self.writers[client](name, name.encode()))), daemon=True).start()
        try:
            return not call.result(timeout).error
        except TimeoutError:
            return False

    def check_ends(self, client: str, end: float) -> None:
        """Writes until the client is refused. `end` is the monotonic time at which its credentials end."""

        def is_refused() -> bool:
            delay = time.monotonic() - end
            has_written = self.write(client, BLOCKED_SECONDS)
            if has_written and delay > GRACE_SECONDS:
                raise Violation(Check.REVOCATION, f"{client} has written {delay:.0f} seconds after the end of its credentials")
            return not has_written

        wait_until(f"{client} is refused", is_refused, interval=0.2)

    def check_works(self, client: str) -> None:
        try:
            wait_until("a write succeeds", lambda: self.write(client), DEADLINE_SECONDS)
        except TimeoutError:
            raise Violation(Check.TERMINATION, f"{client} cannot write after a new sign-in") from None

    def check_stored(self) -> None:
        for name, call in self.calls.items():
            if not call.result(DEADLINE_SECONDS).error and attempt(lambda: self.world.observer.cat_file(f"{self.root}/{name}")).value != name.encode():
                raise Violation(Check.CONSERVATION, f"the acknowledged write {name} is lost")


@dataclass(frozen=True)
class EndLogins(Operation):
    """Ends credentials of the step's user, whose open files stay open, and signs the user in again."""

    method = "run"
    weight = 1.5
    event: str

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        users = [user for user in dice.users if user != ROOT.name]
        event = dice.weighted({"admin-logout": 3, "disable": 3, "logout": 1, "expiry": 1})
        return Step(dice.choice(users), "cli", cls(event)) if users else None

    def applies(self, trial: Trial, client: Interface) -> bool:
        return trial.world.logins is not None and client.user != ROOT

    def end(self, world: World, user: User) -> float:
        """Causes the event, and returns the time at which it takes effect."""
        match self.event:
            case "admin-logout":
                world.run("admin", "user", "logout", user.name)
            case "disable":
                world.run("admin", "user", "disable", user.name)
            case "logout":
                world.logins.people[user].run("logout")
            case _:
                world.logins.stop_renewals(user)
                # A renewal that has begun may still succeed.
                return time.monotonic() + 2 * LOGIN_SECONDS
        return time.monotonic()

    def perform(self, trial: Trial, step: Step) -> Result:
        world = trial.world
        user = USERS[step.user]
        probes = Probes(world, user)
        for client in probes.writers:
            if not probes.write(client):
                raise Violation(Check.TERMINATION, f"{client} cannot write with valid credentials")
        end = self.end(world, user)
        try:
            for client in ENDED_CLIENTS[self.event]:
                probes.check_ends(client, end)
            if self.event == "disable":
                world.run("admin", "user", "enable", user.name)
                # The old credentials stay invalid.
                for client in ENDED_CLIENTS[self.event]:
                    probes.check_ends(client, end)
        finally:
            world.run("admin", "user", "enable", user.name)
            world.logins.sign_in(user)
        renewed = Probes(world, user)
        for client in renewed.writers:
            renewed.check_works(client)
        probes.check_stored()
        renewed.check_stored()
        return Result()


class Revocations(Feature):
    operations = (EndLogins,)
    frequency = 0.5
    needs_sign_on = True
