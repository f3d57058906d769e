"""Moves by renaming. Only a move into a directory with another encryption key copies files and deletes their sources."""

import errno
import posixpath

from ._execution import complete, run_all
from ._native import Connection
from ._transfers import Transfer, ancestors, check_targets, refusal
from ._trees import DIRECTORY_MODE, ClusterTree, Info, is_directory


async def rename(connection: Connection, source: str, target: str) -> None:
    """Renames to exactly `target`, and creates its missing parents."""
    try:
        await complete(connection.rename(source, target))
    except FileNotFoundError:
        if not await ClusterTree(connection).lookup(source):
            raise
        await complete(connection.mkdir(posixpath.dirname(target), True, DIRECTORY_MODE))
        await complete(connection.rename(source, target))


async def move(connection: Connection, transfers: list[Transfer], merge: bool, batch_size: int | None) -> None:
    """Checks all transfers, and then renames. With `merge`, a directory whose target is a directory is moved entry by entry."""
    tree = ClusterTree(connection)
    renames: list[tuple[Transfer, Info | None]] = []
    emptied: list[str] = []
    _check_nesting(transfers)
    while transfers:
        existing = await run_all(lambda transfer: tree.lookup(transfer.target), transfers, batch_size)
        children = []
        for transfer, old in zip(transfers, existing):
            source, target = transfer
            directory = await tree.followed(old) if old and merge and is_directory(source) else None
            if directory is None or not is_directory(directory):
                renames.append((transfer, old))
            elif directory["ino"] != source["ino"]:
                emptied.append(source["name"])
                children += [Transfer(child, posixpath.join(target, posixpath.basename(child["name"]))) for child in await tree.children(source["name"])]
        transfers = children
    _check_renames(renames)
    await run_all(lambda item: rename(connection, item[0].source["name"], item[0].target), renames, batch_size)
    for name in reversed(emptied):
        try:
            await complete(connection.remove_directory(name))
        except OSError as error:
            # Files have arrived since the listing.
            if error.errno != errno.ENOTEMPTY:
                raise


def _check_nesting(transfers: list[Transfer]) -> None:
    """Refuses a source or a target in a directory that moves."""
    moving = {source["name"] for source, target in transfers if source["name"] != target}
    if len(moving) < sum(source["name"] != target for source, target in transfers):
        raise OSError(errno.EINVAL, "a source has several targets")
    for transfer in transfers:
        for name in (transfer.target, transfer.source["name"]):
            if above := moving.intersection(ancestors(name)):
                raise refusal(transfer, f"{name} is inside {above.pop()}, which is also moved")


def _check_renames(renames: list[tuple[Transfer, Info | None]]) -> None:
    """Refuses to replace a source. Inode numbers reveal one that is reached through a link."""
    check_targets([transfer for transfer, _ in renames], merge=False)
    names = {transfer.source["name"] for transfer, _ in renames}
    inodes = {transfer.source["ino"] for transfer, _ in renames}
    for transfer, old in renames:
        source = transfer.source
        if old is None or source["name"] == transfer.target:
            continue
        if is_directory(source) != is_directory(old):
            number = errno.EISDIR if is_directory(old) else errno.ENOTDIR
            raise OSError(number, "only one of the two is a directory", source["name"], None, transfer.target)
        is_same_file = old["ino"] == source["ino"] and not source["islink"]
        if transfer.target in names or (old["ino"] in inodes and not old["islink"] and not is_same_file):
            raise refusal(transfer, "the target is also a source, or the file behind one")
