"""The interfaces, by the names that steps use."""

from .base import Interface
from .command_line import CommandLine
from .csi import Csi
from .hdfs import Hdfs
from .mount import DeferringMount, Mount
from .nbd import Nbd
from .python import Python
from .released import ReleasedCommandLine, ReleasedMount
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
}
