"""Random steps in the life of encryption keys, on one bucket. See docs/robustness/encryption.md."""

import json
import logging
import random
import secrets
from collections import Counter
from collections.abc import Callable
from dataclasses import replace

from harness.disk_search import search
from harness.wait import TIMEOUT, wait_until
from key_model import Check, File, Files, Violation, check_rights, check_tree, keys_below, read
from key_world import UIDS, Actor, KeyWorld, Refused

LOG = logging.getLogger(__name__)
INTERFACES = ("cli", "s3", "python", "mount")
WEIGHTS = {
    "put": 8, "move": 6, "move_directory": 2, "copy": 3, "replace_metadata": 2, "remove": 1, "set_key": 4, "encrypt": 2, "snapshot": 2, "restore": 2,
    "mirror": 1.5, "fail_back": 0.5, "retire": 1, "destroy": 1, "disable": 1, "purge": 0.4, "outage": 0.3,
}
# The words by which the interfaces name a key as the cause of a refusal.
KEY_CAUSES = ("encrypt", "KMS", "Required key not available", "Operation not permitted")
LIVE_KEYS = 3


class KeyTrial:
    """Paths are relative to the bucket, and begin with a slash."""

    def __init__(self, world: KeyWorld, seed: int) -> None:
        self.world = world
        self.dice = random.Random(seed)
        self.name = f"trial-{seed}-{secrets.token_hex(2)}"
        self.root = f"/s3/{self.name}"
        self.observer = world.files["root"]
        self.files: Files = {}
        self.snapshots: dict[str, Files] = {}
        self.directories = ["/a", "/b", "/c", "/a/inner"]
        self.keys: list[str] = []
        self.destroyed: set[str] = set()
        # What no namenode may hold after a purge, by its description.
        self.erased: dict[str, bytes] = {}
        self.wrapped: dict[str, list[bytes]] = {}
        self.done = Counter[str]()
        self.names = 0
        world.run("ann", "object", "mb", self.name)
        world.run("ann", "fs", "mkdir", *(self.root + directory for directory in self.directories))
        self.run("fs", "snapshot", "allow", self.root)
        for _ in range(LIVE_KEYS):
            self.create_key()

    def run(self, *arguments: str) -> str:
        return self.world.run("root", *arguments)

    def step(self, name: str = "") -> None:
        name = name or self.dice.choices(list(WEIGHTS), list(WEIGHTS.values()))[0]
        LOG.info("%s", name)
        try:
            getattr(self, name)()
            self.done[name] += 1
        except Refused as refusal:
            LOG.info("    refused: %s", str(refusal).strip()[-200:])
            if not any(cause in str(refusal) for cause in KEY_CAUSES):
                raise Violation(Check.SURVIVAL, f"{name} is refused without a key as its cause: {refusal}") from refusal
        self.check()

    def check(self) -> None:
        check_tree(self.observer, self.root, self.files, self.destroyed)
        for name, files in self.snapshots.items():
            check_tree(self.observer, f"{self.root}/.snapshot/{name}", files, self.destroyed)

    def require(self, what: str, call: Callable[[], object]) -> None:
        """Runs a call that the manual promises to work."""
        try:
            call()
        except Refused as refusal:
            raise Violation(Check.SURVIVAL, f"{what} has no way forward: {refusal}") from refusal

    def new_name(self) -> str:
        self.names += 1
        return f"n{self.names}"

    def new_path(self) -> str:
        return f"{self.dice.choice(self.directories)}/{self.new_name()}"

    def any_file(self) -> str:
        while not (readable := sorted(path for path, file in self.files.items() if file.key not in self.destroyed)):
            self.run("admin", "policy", "set", "key", self.keys[0], f"--path={self.root}{self.directories[1]}")
            self.store(Actor("root", "cli"), f"{self.directories[1]}/{self.new_name()}", None)
        return self.dice.choice(readable)

    def any_actor(self, path: str | None = None) -> Actor:
        """Returns root, or a user who owns the file."""
        is_own = path is None or self.observer.info(self.root + path)["uid"] == UIDS["ann"]
        actor = Actor(self.dice.choice(("root", "ann")) if is_own else "root", self.dice.choice(INTERFACES))
        LOG.info("    %s %s", actor, path or "")
        return actor

    def key_at(self, path: str) -> str | None:
        """Returns the key that a new file at this path inherits."""
        while path:
            path = path.rpartition("/")[0]
            if key := self.observer.info(self.root + path)["encryption_key"]:
                return str(key)
        return None

    def standby_name(self, key: str | None) -> str | None:
        return f"{key}-mapped" if key and key.endswith("1") else key

    def create_key(self) -> None:
        key = f"{self.name}-{len(self.wrapped)}"
        self.world.proxy.ciphertexts.clear()
        self.run("admin", "encryption", "create", key, "--allow-everyone")
        self.wrapped[key] = list(self.world.proxy.ciphertexts)
        self.world.standby.create_encryption_key(str(self.standby_name(key)))
        self.keys.append(key)

    def put(self) -> None:
        actor = self.any_actor()
        key = self.dice.choice(self.keys) if actor.interface in ("cli", "s3") and self.dice.random() < 0.5 else None
        self.store(actor, self.new_path(), key)

    def store(self, actor: Actor, path: str, key: str | None) -> None:
        content = self.dice.randbytes(self.dice.choice((40, 40_000)))
        self.world.put(actor, self.root + path, content, key)
        self.files[path] = File(content, key or self.key_at(path), key not in (None, self.key_at(path)))
        self.observer.chmod(self.root + path, self.dice.choice((0o600, 0o644)))

    def move(self) -> None:
        source, target = self.any_file(), self.new_path()
        before = self.observer.info(self.root + source)
        self.world.move(self.any_actor(source), self.root + source, self.root + target)
        after = self.observer.info(self.root + target)
        check_rights(before, after)
        file = self.files.pop(source)
        # An interface copies only what cannot be renamed, and then a directory has a key.
        is_copied = after["ino"] != before["ino"] and self.key_at(target)
        self.files[target] = File(file.content, self.key_at(target)) if is_copied else file

    def move_directory(self) -> None:
        source = self.directories[-1]
        target = f"{self.dice.choice(self.directories[:-1])}/{self.new_name()}"
        self.world.move(Actor("ann", "cli"), self.root + source, self.root + target)
        self.directories[-1] = target
        self.files = {target + path.removeprefix(source) if path.startswith(source + "/") else path: file for path, file in self.files.items()}

    def copy(self) -> None:
        source, target = self.any_file(), self.new_path()
        self.world.copy(self.any_actor(source), self.root + source, self.root + target)
        self.files[target] = File(self.files[source].content, self.key_at(target))

    def replace_metadata(self) -> None:
        path = self.any_file()
        self.world.replace_metadata(self.any_actor(path).user, self.root + path)
        self.rewrite(path)

    def rewrite(self, path: str) -> None:
        """Follows a rewrite: a chosen key stays, and otherwise that of the directory applies, if there is one."""
        file, inherited = self.files[path], self.key_at(path)
        is_kept = self.observer.info(self.root + path)["encryption_key"] == file.key if file.is_chosen is None else file.is_chosen
        if not is_kept and inherited and inherited != file.key:
            self.files[path] = File(file.content, inherited)

    def remove(self) -> None:
        path = self.any_file()
        self.run("fs", "rm", self.root + path)
        del self.files[path]

    def set_key(self) -> None:
        key, directory = self.dice.choice(self.keys), self.dice.choice(self.directories)
        change = self.dice.choice((["set", "key", key], ["set", "key", key], ["set", "key", key, "--require"], ["unset", "key"]))
        LOG.info("    %s %s", directory, change)
        try:
            self.run("admin", "policy", *change, f"--path={self.root}{directory}")
        except Refused as refusal:
            if "cannot require" not in str(refusal):
                raise

    def encrypt(self) -> None:
        path, option = self.any_file(), self.dice.choice(("--keep-keys", "--replace-keys", None))
        file, inherited = self.files[path], self.key_at(path)
        LOG.info("    %s %s", path, option)
        try:
            self.run("fs", "encrypt", *filter(None, [option]), self.root + path)
        except Refused as refusal:
            if "which was chosen for it" in str(refusal) and file.is_chosen is not False or not inherited:
                return
            raise
        if inherited and inherited != file.key and (option != "--keep-keys" or not file.key):
            if file.is_chosen and not option:
                raise Violation(Check.ERASURE, f"{path} has left its chosen key {file.key} without a request")
            self.files[path] = File(file.content, inherited)
        else:
            self.files[path] = replace(file, is_chosen=None if option == "--replace-keys" else file.is_chosen)

    def snapshot(self) -> None:
        name = self.new_name()
        self.run("fs", "snapshot", "create", self.root, name)
        self.snapshots[name] = dict(self.files)

    def restore(self) -> None:
        if not self.snapshots:
            return self.snapshot()
        name = self.dice.choice(sorted(self.snapshots))
        command = ("fs", "snapshot", "restore", "--yes", "--skip-unreadable", self.root, name)
        try:
            self.run(*command)
        except Refused as refusal:
            if "is destroyed" not in str(refusal) or not self.unset_destroyed_keys():
                raise Violation(Check.SURVIVAL, f"the restore has no way forward: {refusal}") from refusal
            self.require("the restore", lambda: self.run(*command))
        self.adopt(self.snapshots[name])

    def adopt(self, restored: Files) -> None:
        """Follows a restore. A file keeps its present key, returns with its old one, or gets one from a directory above it."""
        directories = self.observer.find(self.root, withdirs=True, detail=True)
        nested = [path.removeprefix(self.root) for path, info in directories.items() if info["type"] == "directory" and path.count("/") == 4]
        self.directories[-1] = nested[0]
        earlier = [*self.files.values(), *restored.values()]
        actual = keys_below(self.observer, self.root)
        for path, file in restored.items():
            if path not in actual and not self.has_lost_key(file.content, earlier):
                raise Violation(Check.SURVIVAL, f"{path}, under {file.key}, is not restored")
        files = {}
        for path, key in actual.items():
            content = (restored.get(path) or self.files.get(path) or File(b"", None)).content
            known = {file.key for file in earlier if file.content == content}
            is_inherited = None in known and key == self.key_at(path)
            if key not in known and not is_inherited and not self.is_required(key, path):
                raise Violation(Check.ERASURE, f"{path} is restored under {key}, and had {known}")
            files[path] = File(content, key, None)
        self.files = files

    def has_lost_key(self, content: bytes, files: list[File]) -> bool:
        return any(file.content == content and file.key in self.destroyed for file in files)

    def is_required(self, key: str | None, path: str) -> bool:
        policies = json.loads(self.run("admin", "policy", "ls", "--json", f"--path={self.root}{path.rpartition('/')[0]}"))
        return any((policy["name"], policy["value"]) == ("required_key", key) for policy in policies)

    def remove_erased_files(self) -> None:
        """Does what the manual asks for after a destruction."""
        for path in [path for path, file in self.files.items() if file.key in self.destroyed]:
            self.run("fs", "rm", "--skip-trash", self.root + path)
            del self.files[path]
        self.unset_destroyed_keys()

    def unset_destroyed_keys(self) -> bool:
        """Lets the directories that set a destroyed key accept files again. Returns whether there were any."""
        entries = self.observer.find(self.root, withdirs=True, detail=True)
        directories = [path for path, info in entries.items() if info["type"] == "directory"]
        blocked = [path for path in sorted(directories) if self.observer.info(path)["encryption_key"] in self.destroyed]
        for path in blocked:
            self.run("admin", "policy", "unset", "key", f"--path={path}")
        return bool(blocked)

    def key_mapping(self, is_reversed: bool) -> list[str]:
        pairs = [(key, str(self.standby_name(key))) for key in self.wrapped if self.standby_name(key) != key]
        return [f"--map-key={'='.join(reversed(pair) if is_reversed else pair)}" for pair in pairs]

    def mirror(self) -> None:
        self.remove_erased_files()
        target = f"--to={self.world.standby.client_config}:{self.root}"
        self.require("the mirror", lambda: self.run("mirror", self.root, target, *self.key_mapping(False)))
        copies = keys_below(self.world.standby_files, self.root)
        for path, file in self.files.items():
            if read(self.world.standby_files, self.root + path) != file.content:
                raise Violation(Check.SURVIVAL, f"the standby lacks the content of {path}")
            if file.key and not copies[path]:
                raise Violation(Check.ERASURE, f"the standby has {path} in plaintext")

    def fail_back(self) -> None:
        self.mirror()
        standby, path, content = self.world.standby, self.new_path(), self.dice.randbytes(40)
        standby.run("fs", "snapshot", "restore", "--yes", "--latest=mirror-copy", self.root)
        self.world.standby_files.pipe(self.root + path, content)
        back = ("mirror", f"--config={standby.client_config}", self.root, f"--to={self.world.primary.client_config}:{self.root}")
        self.require("the failback", lambda: self.run(*back, *self.key_mapping(True)))
        self.files[path] = File(content, self.key_at(path))

    def retire(self) -> None:
        """Tries to retire the old versions of a key, after all or a part of the recipe."""
        key = self.dice.choice(self.keys)
        self.world.proxy.ciphertexts.clear()
        version = self.run("admin", "encryption", "rotate", key).split("version ")[1].split()[0]
        self.wrapped[key] += self.world.proxy.ciphertexts
        if self.dice.random() < 0.7 and (paths := [self.root + path for path, file in self.files.items() if file.key == key]):
            self.require("the rewrite", lambda: self.run("fs", "encrypt", "--keep-keys", *paths))
            for name in self.snapshots:
                self.run("fs", "snapshot", "rm", "--yes", self.root, name)
            self.snapshots.clear()
        self.run("admin", "encryption", "retire", key, f"--below={version}")
        self.erased |= {f"version {index + 1} of {key}": secret for index, secret in enumerate(self.wrapped[key][:-1])}

    def destroy(self) -> None:
        key = self.keys.pop(self.dice.randrange(len(self.keys)))
        self.run("admin", "encryption", "disable", key)
        self.run("admin", "encryption", "destroy", "--yes", key)
        self.destroyed.add(key)
        self.erased |= {f"version {index + 1} of {key}": secret for index, secret in enumerate(self.wrapped[key])}
        self.create_key()

    def disable(self) -> None:
        """Compares the uses of a key with the paths that its absence breaks."""
        key = self.files[self.any_file()].key or self.keys[0]
        listed = {use["path"] for use in json.loads(self.run("admin", "encryption", "uses", "--json", key))}
        trees = {self.root: self.files} | {f"{self.root}/.snapshot/{name}": files for name, files in self.snapshots.items()}
        paths = [root + path for root, files in trees.items() for path, file in files.items() if file.key not in self.destroyed]
        self.run("admin", "encryption", "disable", key)
        broken = {path for path in paths if read(self.observer, path) is None}
        self.run("admin", "encryption", "enable", key)
        if broken - listed:
            raise Violation(Check.INVENTORY, f"the uses of {key} lack {sorted(broken - listed)}")

    def purge(self) -> None:
        primary, marker, path = self.world.primary, secrets.token_hex(16).encode(), f"/{self.name}-plain"
        backup = self.world.directory / "backup"
        self.world.put(Actor("root", "cli"), path, marker, None)
        # A backup also moves the plaintext into a table of the state.
        self.run("admin", "backup", str(backup))
        self.run("fs", "encrypt", f"--key={self.keys[0]}", path)
        self.run("fs", "rm", "--skip-trash", path)
        self.erased[f"the plaintext {marker.decode()}"] = marker
        self.run("admin", "purge-state")
        self.run("admin", "backup", str(backup))
        primary.kill(*primary.namenodes)
        found = search([backup, *(primary.root / name for name in primary.namenodes)], self.erased | {"control": self.wrapped[self.keys[0]][-1]})
        primary.start()
        assert backup in found.pop("control", ()), "the search does not see wrapped keys"
        if found:
            raise Violation(Check.RESIDUE, f"after a purge: {found}")

    def outage(self) -> None:
        """While Vault is away, the leader crashes, and the operator restarts each member for which that is approved."""
        world, primary = self.world, self.world.primary
        path = f"{self.directories[1]}/{self.new_name()}"
        self.run("admin", "policy", "set", "key", self.keys[0], f"--path={self.root}{self.directories[1]}")
        self.store(Actor("root", "cli"), path, None)
        world.proxy.close()
        try:
            primary.restart_with(world.encryption, primary.leader())
            for name in primary.namenodes:
                if self.may_stop(name):
                    primary.restart_with(world.encryption, name)
            wait_until("the content is readable", lambda: read(self.observer, self.root + path), TIMEOUT / 3)
        except TimeoutError as error:
            raise Violation(Check.AVAILABILITY, f"{path} stays unreadable during an outage of Vault") from error
        finally:
            world.proxy.start()
            primary.start()

    def may_stop(self, namenode: str) -> bool:
        return self.world.primary.attempt("admin", "ok-to-stop", namenode).returncode == 0
