"""The interfaces, by the names that steps use."""

from .base import Interface
from .command_line import CommandLine
from .csi import Csi
from .hdfs import Hdfs
from .mount import DeferringMount, Mount
from .nbd import Nbd
from .python import Python
from .released import LegacyCommandLine, LegacyMount, ReleasedCommandLine, ReleasedMount
from .s3 import S3
from .webhdfs import WebHdfs

# A trial with this interface runs in a volume instead of a bucket.
VOLUME_INTERFACE = "csi"
INTERFACES: dict[str, type[Interface]] = {
    "mount": Mount,
    "mount-fsync": DeferringMount,
    "cli": CommandLine,
    "python": Python,
    "s3": S3,
    "hdfs": Hdfs,
    "webhdfs": WebHdfs,
    "nbd": Nbd,
    VOLUME_INTERFACE: Csi,
    "old-cli": ReleasedCommandLine,
    "old-mount": ReleasedMount,
    "cli-0.3": LegacyCommandLine,
    "mount-0.3": LegacyMount,
}
# The clients that know neither encryption nor single sign-on. A search uses them only if `--interfaces` names them.
LEGACY_INTERFACES = ("cli-0.3", "mount-0.3")
DEFAULT_INTERFACES = [name for name in INTERFACES if name not in LEGACY_INTERFACES]
