//! Requests, and their validation against the export.

use bytes::Buf as _;

use super::MAX_PAYLOAD;
use super::failure::{ErrorCode, RequestError};

pub(crate) const HEADER_LENGTH: usize = 28;
const REQUEST_MAGIC: u32 = 0x2560_9513;

const READ: u16 = 0;
const WRITE: u16 = 1;
const DISCONNECT: u16 = 2;
const FLUSH: u16 = 3;
const TRIM: u16 = 4;
const WRITE_ZEROES: u16 = 6;
const BLOCK_STATUS: u16 = 7;

const FLAG_FUA: u16 = 1;
const FLAG_NO_HOLE: u16 = 1 << 1;
const FLAG_DO_NOT_FRAGMENT: u16 = 1 << 2;
const FLAG_ONE_EXTENT: u16 = 1 << 3;
const FLAG_FAST_ZERO: u16 = 1 << 4;

/// The properties of an export on one connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ExportCapabilities {
    pub(crate) size: u64,
    pub(crate) is_read_only: bool,
    pub(crate) is_structured: bool,
    /// The client has selected the context `base:allocation`.
    pub(crate) reports_allocation: bool,
}

impl ExportCapabilities {
    /// Returns the transmission flags.
    pub(super) fn flags(&self) -> u16 {
        const HAS_FLAGS: u16 = 1;
        const READ_ONLY: u16 = 1 << 1;
        const CAN_FLUSH: u16 = 1 << 2;
        const CAN_FUA: u16 = 1 << 3;
        const CAN_TRIM: u16 = 1 << 5;
        const CAN_ZERO: u16 = 1 << 6;
        const CAN_READ_UNFRAGMENTED: u16 = 1 << 7;
        const CAN_MULTI_CONN: u16 = 1 << 8;
        const CAN_ZERO_FAST: u16 = 1 << 11;
        let writes = if self.is_read_only { READ_ONLY } else { CAN_FUA | CAN_TRIM | CAN_ZERO | CAN_ZERO_FAST };
        let reads = if self.is_structured { CAN_READ_UNFRAGMENTED } else { 0 };
        HAS_FLAGS | CAN_FLUSH | CAN_MULTI_CONN | writes | reads
    }
}

/// The operation of a valid request. It applies to the range in the header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DiskCommand {
    Read,
    Write,
    Flush,
    /// Turns the range into a hole, which reads as zeros.
    Punch,
    /// Stores zeros in the range.
    WriteZeros,
    BlockStatus {
        max_extents: usize,
    },
}

/// A request without its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RequestHeader {
    flags: u16,
    kind: u16,
    pub(crate) cookie: u64,
    pub(crate) offset: u64,
    pub(crate) length: u32,
}

impl RequestHeader {
    /// Returns `None` if the magic number is wrong.
    pub(crate) fn parse(bytes: &[u8; HEADER_LENGTH]) -> Option<Self> {
        let mut bytes = &bytes[..];
        (bytes.get_u32() == REQUEST_MAGIC).then(|| Self {
            flags: bytes.get_u16(),
            kind: bytes.get_u16(),
            cookie: bytes.get_u64(),
            offset: bytes.get_u64(),
            length: bytes.get_u32(),
        })
    }

    pub(crate) fn is_disconnect(&self) -> bool {
        self.kind == DISCONNECT
    }

    /// Returns the number of bytes that follow the header, even if the request is invalid.
    pub(crate) fn payload_length(&self) -> u32 {
        if self.kind == WRITE { self.length } else { 0 }
    }

    /// Returns whether the change must be durable before the reply.
    pub(crate) fn needs_flush(&self) -> bool {
        self.has(FLAG_FUA) && self.is_change()
    }

    /// Validates the request.
    pub(crate) fn command(&self, export: &ExportCapabilities) -> Result<DiskCommand, RequestError> {
        let invalid = |message: &str| Err(RequestError::new(ErrorCode::Invalid, message));
        let (command, allowed_flags) = match self.kind {
            READ => (DiskCommand::Read, if export.is_structured { FLAG_DO_NOT_FRAGMENT } else { 0 }),
            WRITE => (DiskCommand::Write, 0),
            FLUSH => (DiskCommand::Flush, 0),
            TRIM => (DiskCommand::Punch, 0),
            WRITE_ZEROES if self.has(FLAG_NO_HOLE) => (DiskCommand::WriteZeros, FLAG_NO_HOLE | FLAG_FAST_ZERO),
            WRITE_ZEROES => (DiskCommand::Punch, FLAG_FAST_ZERO),
            BLOCK_STATUS if !export.reports_allocation => return invalid("no metadata context is selected"),
            BLOCK_STATUS if self.length == 0 => return invalid("the range is empty"),
            BLOCK_STATUS => {
                let max_extents = if self.has(FLAG_ONE_EXTENT) { 1 } else { super::allocation::MAX_EXTENTS };
                (DiskCommand::BlockStatus { max_extents }, FLAG_ONE_EXTENT)
            }
            _ => return invalid("the command is not supported"),
        };
        if self.flags & !(allowed_flags | FLAG_FUA) != 0 {
            return invalid("a flag does not apply to the command");
        }
        if self.is_change() && export.is_read_only {
            return Err(RequestError::new(ErrorCode::NotPermitted, "the export is read-only"));
        }
        if matches!(command, DiskCommand::Read | DiskCommand::Write) && self.length > MAX_PAYLOAD {
            return invalid("the request is larger than 32 MiB");
        }
        if self.offset.checked_add(self.length.into()).is_none_or(|end| end > export.size) {
            let code = if matches!(self.kind, WRITE | WRITE_ZEROES) { ErrorCode::NoSpace } else { ErrorCode::Invalid };
            return Err(RequestError::new(code, "the range ends beyond the end of the export"));
        }
        if command == DiskCommand::WriteZeros && self.has(FLAG_FAST_ZERO) {
            return Err(RequestError::new(ErrorCode::NotSupported, "zeros without a hole are as slow as a write"));
        }
        Ok(command)
    }

    fn has(&self, flag: u16) -> bool {
        self.flags & flag != 0
    }

    /// Returns whether the request changes the content of the disk.
    pub(crate) fn is_change(&self) -> bool {
        matches!(self.kind, WRITE | TRIM | WRITE_ZEROES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPORT: ExportCapabilities =
        ExportCapabilities { size: 1 << 30, is_read_only: false, is_structured: true, reports_allocation: false };

    fn check(
        export: &ExportCapabilities,
        kind: u16,
        flags: u16,
        offset: u64,
        length: u32,
    ) -> Result<DiskCommand, ErrorCode> {
        RequestHeader { flags, kind, cookie: 0, offset, length }.command(export).map_err(|error| error.code)
    }

    #[test]
    fn invalid_requests_return_specified_errors() {
        let end = EXPORT.size;
        assert_eq!(check(&EXPORT, READ, 0, end - 1, 1), Ok(DiskCommand::Read));
        for (kind, flags, offset, length, expected) in [
            (READ, 0, end, 1, ErrorCode::Invalid),
            (READ, 0, u64::MAX, 2, ErrorCode::Invalid),
            (READ, 0, 0, MAX_PAYLOAD + 1, ErrorCode::Invalid),
            (READ, FLAG_NO_HOLE, 0, 1, ErrorCode::Invalid),
            (TRIM, 0, end, 1, ErrorCode::Invalid),
            (WRITE, 0, end, 1, ErrorCode::NoSpace),
            (WRITE_ZEROES, 0, end, 1, ErrorCode::NoSpace),
            (WRITE_ZEROES, FLAG_NO_HOLE | FLAG_FAST_ZERO, 0, 1, ErrorCode::NotSupported),
            (BLOCK_STATUS, 0, 0, 1, ErrorCode::Invalid),
            (99, 0, 0, 1, ErrorCode::Invalid),
        ] {
            assert_eq!(check(&EXPORT, kind, flags, offset, length), Err(expected), "command {kind} at {offset}");
        }
    }

    #[test]
    fn read_only_export_refuses_every_change() {
        for kind in [WRITE, TRIM, WRITE_ZEROES] {
            assert_eq!(
                check(&ExportCapabilities { is_read_only: true, ..EXPORT }, kind, 0, 0, 1),
                Err(ErrorCode::NotPermitted)
            );
        }
    }

    #[test]
    fn flags_select_the_command() {
        let export = ExportCapabilities { reports_allocation: true, ..EXPORT };
        for (kind, flags, length, expected) in [
            (READ, FLAG_DO_NOT_FRAGMENT, 32 << 20, DiskCommand::Read),
            (FLUSH, FLAG_FUA, 0, DiskCommand::Flush),
            (TRIM, 0, 1 << 30, DiskCommand::Punch),
            (WRITE_ZEROES, FLAG_FAST_ZERO, 1 << 30, DiskCommand::Punch),
            (WRITE_ZEROES, FLAG_NO_HOLE, 1 << 30, DiskCommand::WriteZeros),
            (BLOCK_STATUS, FLAG_ONE_EXTENT, 1, DiskCommand::BlockStatus { max_extents: 1 }),
        ] {
            assert_eq!(check(&export, kind, flags, 0, length), Ok(expected));
        }
        let simple = ExportCapabilities { is_structured: false, ..EXPORT };
        assert_eq!(check(&simple, READ, FLAG_DO_NOT_FRAGMENT, 0, 1), Err(ErrorCode::Invalid));
    }

    #[test]
    fn fua_flushes_changes_and_only_writes_have_a_payload() {
        for (kind, is_change, payload) in [(READ, false, 0), (WRITE, true, 9), (TRIM, true, 0), (WRITE_ZEROES, true, 0)]
        {
            let header = RequestHeader { flags: FLAG_FUA, kind, cookie: 0, offset: 0, length: 9 };
            assert_eq!((header.needs_flush(), header.payload_length()), (is_change, payload), "command {kind}");
            assert!(!RequestHeader { flags: 0, ..header }.needs_flush());
        }
    }

    #[test]
    fn transmission_flags_match_the_specification() {
        for (is_read_only, is_structured, flags) in [(false, false, 0x96d), (false, true, 0x9ed), (true, true, 0x187)] {
            assert_eq!(ExportCapabilities { is_read_only, is_structured, ..EXPORT }.flags(), flags);
        }
    }
}
