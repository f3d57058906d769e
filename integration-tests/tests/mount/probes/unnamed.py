"""What has no name any more, or never had one: descriptors and handles of it go on."""

import ctypes
import os
import stat
import struct

from shared import checked, fill, in_child, libc, linkat, opened, tell


def seen(file):
    found = os.fstat(file)
    return stat.filemode(found.st_mode), found.st_nlink


def handle_of(path):
    """As name_to_handle_at(2) gives it."""
    handle = ctypes.create_string_buffer(struct.pack('Ii', 128, 0) + bytes(128))
    checked(libc.name_to_handle_at(-100, os.fsencode(path), handle, ctypes.byref(ctypes.c_int()), 0))
    return handle


def open_handle(handle, flags):
    mount = os.open('.', os.O_RDONLY)
    try:
        return checked(libc.open_by_handle_at(mount, handle, flags))
    finally:
        os.close(mount)


print('directories')
os.mkdir('open')
directory = opened('open', os.O_RDONLY)
os.rmdir('open')
tell('removed', seen, directory)
tell('its list', os.listdir, directory)
tell('its mode changed', os.fchmod, directory, 0o750)
tell('its times changed', os.utime, directory, (5, 7))
tell('after the changes', lambda: (seen(directory), os.fstat(directory).st_mtime))
tell('attribute set', os.setxattr, directory, 'user.a', b'value')
tell('attribute created again', os.setxattr, directory, 'user.a', b'other', os.XATTR_CREATE)
tell('attributes', lambda: (os.listxattr(directory), os.getxattr(directory, 'user.a')))
tell('attribute removed', os.removexattr, directory, 'user.a')
tell('removed attribute', os.getxattr, directory, 'user.a')
os.mkdir('old'), os.mkdir('new')
directory = opened('old', os.O_RDONLY)
os.rename('new', 'old')
tell('replaced', seen, directory)
tell('in its place', lambda: os.stat('old').st_ino == os.fstat(directory).st_ino)
os.mkdir('here')


def in_removed():
    os.chdir('here')
    os.rmdir('../here')
    tell('working directory', lambda: os.stat('.').st_nlink)
    tell('its path', os.getcwd)


in_child(in_removed)
print('files without a name')
tell('made', lambda: os.open('.', os.O_TMPFILE | os.O_EXCL | os.O_RDWR, 0o640) > 0)
file = opened('.', os.O_TMPFILE | os.O_EXCL | os.O_RDWR, 0o640)
tell('written', os.write, file, b'text')
tell('seen', seen, file)
tell('read', os.pread, file, 10, 0)
tell('given a name', linkat, -100, f'/proc/self/fd/{file}', 'name', 0x400)
print(sorted(os.listdir('.')))
print('handles')
fill('file', b'by its handle')
os.mkdir('directory')
handles = {name: handle_of(name) for name in ['file', 'directory']}
with open('/proc/sys/vm/drop_caches', 'w') as drop:
    drop.write('2')
tell('file', lambda: os.read(open_handle(handles['file'], os.O_RDONLY), 100))
os.unlink('file')
with open('/proc/sys/vm/drop_caches', 'w') as drop:
    drop.write('2')
tell('removed file', lambda: open_handle(handles['file'], os.O_RDONLY))
print('attributes')
fill('room')


def attributes():
    for number in range(5000):
        os.setxattr('room', f'user.{number}', bytes(100))


tell('too many attributes', attributes)
