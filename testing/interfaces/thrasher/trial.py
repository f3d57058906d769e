"""Runs steps on the cluster and on the reference, and checks the state after each."""

import logging
import os
import shutil
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack
from pathlib import Path
from typing import TypeVar

from .checks import DENIED, Check, Result, Violation, check_cause, check_confined, check_equal_trees, check_survivors, check_verdict
from .features.base import Feature
from .interfaces import INTERFACES
from .interfaces.base import Interface
from .interfaces.mount import Mount
from .reference import Reference, ReferenceClient
from .steps import Step, literal_part
from .tree import ContentCache, Tree, differing_paths, is_directory, is_within, scan_cluster
from .users import ROOT, USERS
from .volumes import published_volume
from .world import World

LOG = logging.getLogger(__name__)
# Longer than the timeouts of all clients but the NBD server, which retries only in an outage.
DEADLINE_SECONDS = 90
C = TypeVar("C", bound=Interface)
F = TypeVar("F", bound=Feature)


class Diverged(Exception):
    """The cluster has taken a valid course that the reference cannot follow, so the trial ends."""


class Hung(Violation):
    """A call still runs, so the world is of no further use."""


def attempt(call: Callable[[], object]) -> Result:
    try:
        return Result(call())
    except OSError as error:
        # The traceback would keep the files of the call open.
        return Result(error=OSError(error.errno, error.strerror or repr(error)))


class Trial(ExitStack):
    """A new bucket or volume with its reference."""

    def __init__(self, world: World, features: list[type[Feature]], is_volume: bool) -> None:
        super().__init__()
        self.world = world
        self.is_volume = is_volume
        self.root = self.enter_context(published_volume(world)) if is_volume else world.create_bucket()
        self.reference = Reference(world)
        self.callback(shutil.rmtree, self.reference.directory)
        self.callback(world.clear_losses)
        self.callback(os.umask, 0o022)
        # The reference with its snapshots, as of the last step.
        self.tree = self.reference.scan()
        self._contents: ContentCache = {}
        self.features = [feature(self) for feature in features]
        for feature in self.features:
            self.callback(feature.close)

    def mounted(self, absolute_path: str) -> Path:
        """Returns a path of the cluster on a mount, which shows what the observer does not."""
        return Path(Mount(self.world, absolute_path, ROOT).root)

    def feature(self, kind: type[F]) -> F:
        return next(feature for feature in self.features if isinstance(feature, kind))

    def client(self, step: Step) -> Interface:
        return INTERFACES[step.interface](self.world, self.root, USERS[step.user])

    def client_as(self, kind: type[C], step: Step) -> C:
        """Returns the client of a step whose operation exists in only one interface."""
        return kind(self.world, self.root, USERS[step.user])

    def model(self, step: Step) -> ReferenceClient:
        return ReferenceClient(self.world, self.reference, USERS[step.user], INTERFACES[step.interface].dialect)

    def applies(self, step: Step) -> bool:
        if not INTERFACES[step.interface].reaches(self.is_volume):
            return False
        client = self.client(step)
        operation = step.operation
        sizes = {path: entry.size for path, entry in self.tree.items()}
        return (
            all(client.dialect.names.fullmatch(path) for path in operation.paths())
            and client.accepts(operation.method, operation.paths(), sizes)
            and operation.applies(self, client)
            and all(feature.permits(step) for feature in self.features)
        )

    def call(self, call: Callable[[], object]) -> Result:
        """Runs a call on the cluster, within the deadline."""
        future: Future[Result] = Future()

        def run() -> None:
            try:
                future.set_result(attempt(call))
            except BaseException as error:
                future.set_exception(error)

        threading.Thread(target=run, daemon=True).start()
        try:
            return future.result(DEADLINE_SECONDS)
        except TimeoutError:
            raise Hung(Check.TERMINATION, f"no result within {DEADLINE_SECONDS} seconds") from None

    def require(self, what: str, call: Callable[[], object]) -> Result:
        """Runs a call that has no reason to fail."""
        result = self.call(call)
        if result.error:
            raise Violation(Check.TERMINATION, f"{what} failed: {result.error}")
        return result

    def compare(self, step: Step, call: Callable[[Interface], object]) -> Result:
        """Runs a call through the interface of a step and on the reference, and checks that both agree."""
        client = self.client(step)
        operation = step.operation
        actual = self.call(lambda: call(client))
        if self.is_excused(step, actual):
            return actual
        expected = attempt(lambda: call(self.model(step)))
        if not operation.is_ambiguous(self.tree, client):
            check_verdict(actual, expected, operation.may_do_nothing)
            if not actual.error and not expected.error:
                operation.check_value(actual.value, expected.value)
        return actual

    def is_excused(self, step: Step, actual: Result) -> bool:
        """Checks the cause of a failure, and returns whether a feature that the reference lacks explains it."""
        check_cause(actual)
        if actual.error and actual.error.errno in INTERFACES[step.interface].dialect.faulty_errors:
            raise Diverged
        return actual.error is not None and any(feature.excuses(step, actual.error) for feature in self.features)

    def observe(self, root: str = "") -> Tree:
        """Returns the tree of the trial, of which it reads the changed files; or another tree, which it reads whole."""
        cache = {} if root else self._contents
        return dict(self.require("reading the tree", lambda: scan_cluster(self.world.observer, root or self.root, cache, self.mounted)).value)

    def run(self, step: Step) -> None:
        """Performs a step that applies."""
        before = self.tree
        result = step.operation.perform(self, step)
        if result.error:
            LOG.info("    %r", result.error)
        self.verify(step, result, before)

    def verify(self, step: Step, result: Result, before: Tree) -> None:
        operation = step.operation
        client = self.client(step)
        actual = self.observe()
        for feature in self.features:
            feature.settle(actual)
        expected = self.reference.scan()
        if operation.inherits_attributes(before):
            targets = [literal_part(path, before, client) for path in operation.changes()]
            for path in actual.keys() & expected.keys():
                if expected[path].target is None and any(is_within(path, target) for target in targets):
                    for feature in self.features:
                        feature.adopt(path)
                    self.reference.set_attributes(path, actual[path])
            expected = self.reference.scan()
        if actual != expected and (result.error or operation.is_ambiguous(before, client)):
            # Permissions are checked before a call on one file changes anything.
            is_one_file = not operation.is_ambiguous(before, client) and not any(is_directory(before, path) for path in operation.paths())
            scope = () if is_one_file and result.error.errno in DENIED else operation.scope(before, client)
            check_confined(before, actual, differing_paths(actual, expected), scope)
            growing = {path for feature in self.features for path in feature.growing_paths(before)}
            check_survivors(actual, operation.survivors(before, client), growing)
            raise Diverged
        check_equal_trees(actual, expected)
        if result.error and result.error.errno in client.dialect.keeps_data_after:
            raise Diverged
        self.tree = expected | self.reference.scan_snapshots()
        for feature in self.features:
            feature.record(step, result, before)

    def finish(self) -> None:
        """Runs the checks that are too slow for every step."""
        actual = self.observe(self.root)
        for feature in self.features:
            feature.settle(actual)
        check_equal_trees(actual, self.reference.scan())
        for feature in self.features:
            feature.finish()
