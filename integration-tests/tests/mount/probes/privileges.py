"""The privileges that a file keeps after each kind of change, by each kind of user. The arguments select the uids."""

import itertools
import os
import struct
import sys
from collections.abc import Callable

from shared import KEEP, PUNCH, ZERO, copy_file_range, fallocate, fill, in_child, opened, tell

OWNER = 1001
MEMBER = 1002
GROUP = 2000
CAPABILITY = 'security.capability'
CHANGES: dict[str, Callable[[], object]] = {
    'write': lambda: os.write(opened('file', os.O_WRONLY), b'new'),
    'append': lambda: os.write(opened('file', os.O_WRONLY | os.O_APPEND), b'new'),
    'truncate': lambda: os.truncate('file', 2),
    'ftruncate': lambda: os.ftruncate(opened('file', os.O_WRONLY), 2),
    'open': lambda: os.close(opened('file', os.O_WRONLY | os.O_TRUNC)),
    'allocate': lambda: fallocate(opened('file', os.O_WRONLY), 0, 0, 100),
    'punch': lambda: fallocate(opened('file', os.O_WRONLY), PUNCH | KEEP, 0, 2),
    'zero': lambda: fallocate(opened('file', os.O_WRONLY), ZERO, 0, 2),
    'copy': lambda: copy_file_range(opened('source', os.O_RDONLY), opened('file', os.O_WRONLY), 3),
    'chgrp': lambda: os.chown('file', -1, os.getgid()),
    'remove': lambda: os.removexattr('file', CAPABILITY),
}


def change_as(uid: int, change: str) -> None:
    os.setgroups([GROUP] if uid == MEMBER else [])
    os.setgid(uid)
    os.setuid(uid)
    tell(change, CHANGES[change])


def try_change(uid: int, mode: int, change: str) -> None:
    # The working directory may squash root, so the file is prepared through the directory in SETUP.
    directory = f'{uid}-{mode:o}-{change}'
    setup = os.path.join(os.environ['SETUP'], directory)
    os.mkdir(setup, 0o755)
    fill(f'{setup}/source', b'source')
    fill(f'{setup}/file', b'content')
    os.chown(f'{setup}/file', OWNER, GROUP)
    os.chmod(f'{setup}/file', mode)
    os.setxattr(f'{setup}/file', CAPABILITY, struct.pack('<5I', 0x02000000, 1, 0, 0, 0))
    os.chdir(directory)
    in_child(lambda: change_as(uid, change))
    print(f'{directory} leaves {os.stat("file").st_mode & 0o7777:o}', CAPABILITY in os.listxattr('file'))
    os.chdir('..')


os.umask(0o022)
for case in itertools.product(map(int, sys.argv[1:]), [0o6666, 0o6775], CHANGES):
    try_change(*case)
