"""The consumer of notifications that docs/notifications.md prints."""

import re
from typing import Any

from harness.commands import CHECKOUT


def manual_consumer(s3: Any, bucket: str, suffix: str = "") -> Any:
    """Returns a `BucketCopy` that uses this client of boto3."""
    page = (CHECKOUT / "docs/notifications.md").read_text()
    [source] = [block for block in re.findall(r"(?ms)^```python\n(.*?)^```", page) if "class BucketCopy" in block]
    scope: dict[str, Any] = {}
    exec(source, scope)  # noqa: S102 - the manual is under test
    return scope["BucketCopy"](s3, bucket, suffix)
