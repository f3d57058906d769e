"""Versioning of the bucket: no interface may destroy an object."""

import errno
from dataclasses import dataclass

from ..checks import DENIED, Check, Result, Violation
from ..dice import Dice
from ..interfaces.base import Interface
from ..interfaces.s3 import S3, translated_errors
from ..steps import Operation, Step
from ..tree import Entry, Tree, content_at, overlap
from ..trial import Trial
from .base import Feature
from .writers import Writers


@dataclass(frozen=True)
class EnableVersioning(Operation):
    method = "request"
    weight = 2

    @classmethod
    def draw(cls, dice: Dice) -> Step | None:
        if "s3" not in dice.interfaces:
            dice.interfaces.append("s3")
        return Step("owner", "s3", cls())

    def applies(self, trial: Trial, client: Interface) -> bool:
        return not trial.feature(Versions).is_enabled

    def perform(self, trial: Trial, step: Step) -> Result:
        client = trial.client_as(S3, step)
        trial.feature(Versions).enable()
        return trial.require("enabling", lambda: client.request("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"}))


class Versions(Feature):
    operations = (EnableVersioning,)
    needs_bucket = True

    def __init__(self, trial: Trial) -> None:
        super().__init__(trial)
        self.is_enabled = False
        # The current objects that only S3 has touched, which must be immutable.
        self.objects: dict[str, bytes] = {}
        # The files that may be immutable: those of S3, and all from before versioning.
        self.inodes: set[int] = set()
        self.older_inodes: set[int] = set()
        # A mount keeps its handle after `close` until the data is stored, and S3 refuses a file that is open for writing.
        self.written_in_place: set[int] = set()
        # The keys and contents that S3 has replaced or deleted.
        self.noncurrent: list[tuple[str, bytes]] = []
        # The last state of each file that may have become a noncurrent version, by path and inode.
        self.former_files: Tree = {}

    def enable(self) -> None:
        self.is_enabled = True
        self.older_inodes = {entry.inode for entry in self.trial.tree.values() if entry.content is not None}

    def follows_inodes(self) -> bool:
        return self.is_enabled

    def permits(self, step: Step) -> bool:
        if not self.is_enabled:
            return True
        # S3 has no rename in such a bucket, and the sums of directories include noncurrent versions.
        if step.operation.method == "usage" or (step.interface, step.operation.method) == ("s3", "move"):
            return False
        unprotected = [file for file in self.trial.feature(Writers).files.values() if not self.trial.client(file.step).dialect.protects_writers]
        return step.interface != "s3" or not any(file.is_touched_by(step.operation.paths(), self.trial.tree) for file in unprotected)

    def excuses(self, step: Step, error: OSError) -> bool:
        if not self.is_enabled:
            return False
        if step.interface == "s3":
            entries = [self.trial.tree[path] for path in step.operation.paths() if path in self.trial.tree]
            return error.errno == errno.EBUSY and any(entry.inode in self.written_in_place for entry in entries)
        paths = step.operation.paths() if step.operation.method == "link" else step.operation.changes()
        versions = [path for path, entry in self.trial.tree.items() if entry.inode in self.inodes | self.older_inodes]
        is_refusal = error.errno in DENIED or "version" in str(error)
        return is_refusal and any(overlap(version, path) for version in versions for path in paths)

    def add_former_file(self, path: str, entry: Entry) -> None:
        if self.is_enabled and entry.content is not None:
            self.former_files[f"{path} {entry.inode}"] = entry

    def record(self, step: Step, result: Result, before: Tree) -> None:
        tree = self.trial.tree
        for path, entry in before.items():
            if tree.get(path) != entry:
                self.add_former_file(path, entry)
        if step.interface == "s3":
            # A file of another interface stays one when S3 renames it.
            foreign = {entry.inode for path, entry in before.items() if path not in self.objects}
            for path in step.operation.changes():
                self._record_request(path, before, foreign if step.operation.method == "move" else set())
            return
        if not self.trial.client(step).dialect.replaces_files:
            self.written_in_place |= {entry.inode for path, entry in tree.items() if any(overlap(path, other) for other in step.operation.changes())}
        for path, data in list(self.objects.items()):
            if self.is_enabled and content_at(tree, path) != data:
                origin = " from before versioning" if before[path].inode in self.older_inodes else ""
                raise Violation(Check.CONSERVATION, f"the object {path!r}{origin} was changed or removed, and no version was kept")
            if not self.is_enabled and any(overlap(path, other) for other in step.operation.paths()):
                del self.objects[path]

    def _record_request(self, path: str, before: Tree, foreign: set[int]) -> None:
        tree = self.trial.tree
        if path in tree and path in before and tree[path].inode == before[path].inode:
            return
        self.objects.pop(path, None)
        if self.is_enabled and (old := content_at(before, path)) is not None:
            self.noncurrent.append((path, old))
        if content_at(tree, path) is not None and tree[path].inode not in foreign:
            self.protect(path)

    def follow_transfer(self, paths: list[str]) -> None:
        """Records that a restore or a failback has changed these paths of the reference. The objects there must have been kept."""
        for path in paths:
            if (data := self.objects.pop(path, None)) is not None and self.is_enabled:
                self.noncurrent.append((path, data))
        if self.is_enabled:
            tree = self.trial.reference.scan()
            self.inodes |= {tree[path].inode for path in paths if content_at(tree, path) is not None}

    def protect(self, path: str) -> None:
        entry = self.trial.tree[path]
        self.objects[path] = entry.content
        self.inodes.add(entry.inode)
        self.older_inodes.discard(entry.inode)

    def finish(self) -> None:
        client = self.trial.client_as(S3, Step("root", "s3", EnableVersioning()))
        for key, data in self.noncurrent:
            if data not in self.trial.require("reading the versions", lambda: read_versions(client, key)).value:
                raise Violation(Check.CONSERVATION, f"no version of {key!r} has its former content of {len(data)} bytes")


@translated_errors()
def read_versions(client: S3, key: str) -> list[bytes]:
    versions = client.request("list_object_versions", Prefix=key).get("Versions", ())
    return [client.request("get_object", Key=key, VersionId=item["VersionId"])["Body"].read() for item in versions if item["Key"] == key]
