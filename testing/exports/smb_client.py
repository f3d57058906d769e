"""An SMB client: the program smbclient, and the package smbprotocol for locks and single pages of listings, which that program lacks."""

import uuid
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property

from file_server import ADDRESS, PASSWORD, SHARE, Account, FileServer
from smbprotocol import open as smb
from smbprotocol.connection import Connection
from smbprotocol.exceptions import NoMoreFiles, SMBResponseException
from smbprotocol.file_info import FileInformationClass
from smbprotocol.session import Session
from smbprotocol.tree import TreeConnect

# The local side of smbclient's transfers, on the file server.
LOCAL_FILE = "/tmp/transfer"
READ = smb.FilePipePrinterAccessMask.GENERIC_READ
WRITE = smb.FilePipePrinterAccessMask.GENERIC_WRITE
PAGE_SIZE = 2048


def lock_range(file: smb.Open, length: int, flags: int) -> None:
    element = smb.SMB2LockElement()
    element["offset"] = 0
    element["length"] = length
    element["flags"] = flags
    file.lock([element])


class SmbClient(ExitStack):
    """Has the methods of `NfsClient`. Errors are `OSError` with the status."""

    def __init__(self, server: FileServer, account: Account) -> None:
        super().__init__()
        self.server = server
        self.account = account
        self.arguments = [f"//{ADDRESS}/{SHARE}", f"--user={account.name}%{PASSWORD}", "--use-kerberos=off"]

    def run(self, command: str) -> str:
        done = self.server.try_run("smbclient", *self.arguments, "--timeout=120", f"--command={command}")
        # Some commands fail with exit code 0.
        if done.returncode != 0 or "NT_STATUS_" in done.stdout:
            raise OSError(done.stdout)
        return done.stdout

    def write(self, path: str, data: bytes) -> None:
        self.server.path(LOCAL_FILE).write_bytes(data)
        self.run(f'put {LOCAL_FILE} "{path}"')

    def read(self, path: str) -> bytes:
        self.server.path(LOCAL_FILE).unlink(missing_ok=True)
        self.run(f'get "{path}" {LOCAL_FILE}')
        return self.server.path(LOCAL_FILE).read_bytes()

    def mkdir(self, path: str) -> None:
        self.run(f'mkdir "{path}"')

    def rename(self, source: str, target: str) -> None:
        self.run(f'rename "{source}" "{target}" -f')

    def remove(self, path: str) -> None:
        self.run(f'del "{path}"')

    @cached_property
    def tree(self) -> TreeConnect:
        connection = Connection(uuid.uuid4(), ADDRESS)
        connection.connect()
        self.callback(connection.disconnect, close=False)
        session = Session(connection, self.account.name, PASSWORD, auth_protocol="ntlm")
        session.connect()
        tree = TreeConnect(session, rf"\\{ADDRESS}\{SHARE}")
        tree.connect()
        return tree

    def open(self, path: str, access: int) -> smb.Open:
        """Opens an existing file or directory, and requests an oplock as desktop clients do."""
        file = smb.Open(self.tree, path.replace("/", "\\"))
        sharing = smb.ShareAccess.FILE_SHARE_READ | smb.ShareAccess.FILE_SHARE_WRITE | smb.ShareAccess.FILE_SHARE_DELETE
        oplock = smb.RequestedOplockLevel.SMB2_OPLOCK_LEVEL_BATCH
        file.create(smb.ImpersonationLevel.Impersonation, access, 0, sharing, smb.CreateDisposition.FILE_OPEN, 0, oplock_level=oplock)
        return file

    def size(self, path: str) -> int:
        file = self.open(path, READ)
        file.close()
        return file.end_of_file

    @contextmanager
    def locked(self, path: str, length: int) -> Iterator[None]:
        file = self.open(path, READ | WRITE)
        try:
            lock_range(file, length, smb.LockFlags.SMB2_LOCKFLAG_EXCLUSIVE_LOCK | smb.LockFlags.SMB2_LOCKFLAG_FAIL_IMMEDIATELY)
            yield
            lock_range(file, length, smb.LockFlags.SMB2_LOCKFLAG_UNLOCK)
        except SMBResponseException as error:
            raise OSError(str(error)) from error
        finally:
            file.close()

    def names(self, path: str, before_request: Callable[[], None] = lambda: None) -> list[str]:
        directory = self.open(path, READ)
        names = []
        with suppress(NoMoreFiles):
            while True:
                before_request()
                page = directory.query_directory("*", FileInformationClass.FILE_NAMES_INFORMATION, max_output=PAGE_SIZE)
                names += [entry["file_name"].get_value().decode("utf-16-le") for entry in page]
        directory.close()
        return sorted(name for name in names if name not in (".", ".."))
