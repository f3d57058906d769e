"""The features, by their names in the report."""

from .acls import Acls
from .base import Feature
from .coding import Coding
from .default_acls import DefaultAcls
from .encryption import Encryption, KeyChanges
from .feeds import Feeds
from .file_locks import FileLocks
from .holes import Holes
from .interruptions import Interruptions
from .journals import Journals
from .kills import Kills
from .lifecycle import Lifecycle
from .links import Links
from .mirror import Mirror
from .notifications import Notifications
from .object_lock import ObjectLock
from .quotas import Quotas
from .races import Races
from .readers import Readers
from .revocations import Revocations
from .scans import Scans
from .snapshots import Snapshots
from .symlinks import Symlinks
from .time_to_live import TimeToLive
from .trash import Trash
from .umask import Umask
from .versions import Versions
from .writers import Writers

FEATURES: dict[str, type[Feature]] = {
    # Its setup must precede those that write files.
    "encryption": Encryption,
    "key-changes": KeyChanges,
    "readers": Readers,
    "writers": Writers,
    "interruptions": Interruptions,
    "snapshots": Snapshots,
    "versions": Versions,
    "lock": ObjectLock,
    "lifecycle": Lifecycle,
    "coding": Coding,
    "quotas": Quotas,
    "mirror": Mirror,
    "trash": Trash,
    "ttl": TimeToLive,
    "acls": Acls,
    "default-acls": DefaultAcls,
    "links": Links,
    "symlinks": Symlinks,
    "holes": Holes,
    "umask": Umask,
    "file-locks": FileLocks,
    "journals": Journals,
    "scans": Scans,
    "revocations": Revocations,
    "feeds": Feeds,
    "notifications": Notifications,
    "kills": Kills,
    "races": Races,
}
