//! The negotiation: the greeting, the options of the client, and the replies to them.

use bytes::{Buf as _, BufMut as _};

use super::request::ExportCapabilities;
use super::{MAX_PAYLOAD, MAX_STRING, allocation, length_of, truncate_message};

/// The two magic numbers, and the flags for fixed newstyle and for no padding.
pub(crate) const GREETING: &[u8] = b"NBDMAGICIHAVEOPT\x00\x03";
pub(crate) const HEADER_LENGTH: usize = 16;
/// The maximum data length of one option in bytes.
pub(crate) const MAX_DATA: u32 = 64 << 10;

const OPTION_MAGIC: u64 = u64::from_be_bytes(*b"IHAVEOPT");
const REPLY_MAGIC: u64 = 0x0003_e889_0455_65a9;
const EXPORT_NAME: u32 = 1;
const SET_META_CONTEXT: u32 = 10;
const PREFERRED_BLOCK_SIZE: u32 = 4096;

/// The flags with which a client answers the greeting.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ClientFlags {
    omits_padding: bool,
}

impl ClientFlags {
    /// Returns `None` if an unknown flag is set.
    pub(crate) fn parse(flags: u32) -> Option<Self> {
        (flags & !0b11 == 0).then_some(Self { omits_padding: flags & 0b10 != 0 })
    }

    /// Returns the reply to [`ClientOption::ExportName`], which has no header.
    pub(crate) fn export_reply(self, export: &ExportCapabilities) -> Vec<u8> {
        let mut reply = Vec::new();
        reply.put_u64(export.size);
        reply.put_u16(export.flags());
        reply.put_bytes(0, if self.omits_padding { 0 } else { 124 });
        reply
    }
}

/// The start of an option.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OptionHeader {
    pub(crate) code: u32,
    pub(crate) length: u32,
}

impl OptionHeader {
    /// Returns `None` if the magic number is wrong.
    pub(crate) fn parse(bytes: &[u8; HEADER_LENGTH]) -> Option<Self> {
        let mut bytes = &bytes[..];
        (bytes.get_u64() == OPTION_MAGIC).then(|| Self { code: bytes.get_u32(), length: bytes.get_u32() })
    }

    /// Returns whether the protocol has an error reply for this option. If not, the server can only disconnect.
    pub(crate) fn can_be_refused(self) -> bool {
        self.code != EXPORT_NAME
    }

    /// Returns whether the option replaces the selection of metadata contexts, which it does even if it fails.
    pub(crate) fn selects_contexts(self) -> bool {
        self.code == SET_META_CONTEXT
    }

    /// Returns the error for an option with more than [`MAX_DATA`] bytes.
    pub(crate) fn oversize_error(self) -> OptionError {
        match ClientOption::parse(self.code, &[]) {
            Err(OptionError::Unsupported) => OptionError::Unsupported,
            _ => OptionError::TooLarge,
        }
    }

    /// Encodes the replies to this option.
    pub(crate) fn encode(self, replies: &[OptionReply]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (kind, data) in replies.iter().map(OptionReply::encode) {
            bytes.put_u64(REPLY_MAGIC);
            bytes.put_u32(self.code);
            bytes.put_u32(kind);
            bytes.put_u32(length_of(&data));
            bytes.put_slice(&data);
        }
        bytes
    }
}

/// An option that this server supports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ClientOption {
    /// Selects an export. Only legacy clients use this option.
    ExportName(Vec<u8>),
    Abort,
    List,
    StartTls,
    Info(Vec<u8>),
    Go(Vec<u8>),
    StructuredReplies,
    /// Lists the metadata contexts that match the queries, or selects them. The only one is `base:allocation`.
    MetaContext {
        export: Vec<u8>,
        is_selection: bool,
        matches_allocation: bool,
    },
}

impl ClientOption {
    pub(crate) fn parse(code: u32, mut data: &[u8]) -> Result<Self, OptionError> {
        let data = &mut data;
        let option = match code {
            EXPORT_NAME => (data.len() <= MAX_STRING).then(|| Self::ExportName(std::mem::take(data).to_vec())),
            2 => return Ok(Self::Abort),
            3 => Some(Self::List),
            5 => Some(Self::StartTls),
            6 => take_info_request(data).map(Self::Info),
            7 => take_info_request(data).map(Self::Go),
            8 => Some(Self::StructuredReplies),
            9 | SET_META_CONTEXT => take_context_request(data, code == SET_META_CONTEXT),
            _ => return Err(OptionError::Unsupported),
        };
        option.filter(|_| data.is_empty()).ok_or(OptionError::Invalid("the data of the option is malformed"))
    }
}

fn take_string<'a>(data: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(data.try_get_u32().ok()?).ok().filter(|length| *length <= MAX_STRING)?;
    data.split_off(..length)
}

/// Returns the name of the export. The list of requested details is skipped, because the reply always has all of them.
fn take_info_request(data: &mut &[u8]) -> Option<Vec<u8>> {
    let name = take_string(data)?;
    let count = usize::from(data.try_get_u16().ok()?);
    data.split_off(..2 * count).map(|_| name.to_vec())
}

fn take_context_request(data: &mut &[u8], is_selection: bool) -> Option<ClientOption> {
    let export = take_string(data)?.to_vec();
    let count = data.try_get_u32().ok()?;
    let mut matches_allocation = count == 0 && !is_selection;
    for _ in 0..count {
        let query = take_string(data)?;
        matches_allocation |= query == allocation::CONTEXT_NAME || (query == b"base:" && !is_selection);
    }
    Some(ClientOption::MetaContext { export, is_selection, matches_allocation })
}

/// The reason for which an option is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum OptionError {
    #[error("the option is not supported")]
    Unsupported,
    #[error("{0}")]
    Policy(String),
    #[error("{0}")]
    Invalid(&'static str),
    #[error("this server requires TLS")]
    TlsRequired,
    #[error("{0}")]
    Unavailable(String),
    #[error("the option has more than {MAX_DATA} bytes")]
    TooLarge,
}

impl OptionError {
    fn code(&self) -> u32 {
        let number = match self {
            Self::Unsupported => 1,
            Self::Policy(_) => 2,
            Self::Invalid(_) => 3,
            Self::TlsRequired => 5,
            Self::Unavailable(_) => 6,
            Self::TooLarge => 9,
        };
        1 << 31 | number
    }
}

/// One reply to an option. The last one is [`Self::Done`] or [`Self::Error`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum OptionReply {
    Done,
    ExportName(Vec<u8>),
    Export(ExportCapabilities),
    BlockSizes,
    /// A context has an id only when it is selected.
    AllocationContext {
        is_selected: bool,
    },
    Error(OptionError),
}

impl OptionReply {
    /// Returns all replies that describe an export.
    pub(crate) fn describe(export: ExportCapabilities) -> Vec<Self> {
        vec![Self::Export(export), Self::BlockSizes, Self::Done]
    }

    fn encode(&self) -> (u32, Vec<u8>) {
        let mut data = Vec::new();
        let kind = match self {
            Self::Done => 1,
            Self::ExportName(name) => {
                data.put_u32(length_of(name));
                data.put_slice(name);
                2
            }
            Self::Export(export) => {
                data.put_u16(0);
                data.put_u64(export.size);
                data.put_u16(export.flags());
                3
            }
            Self::BlockSizes => {
                data.put_u16(3);
                [1, PREFERRED_BLOCK_SIZE, MAX_PAYLOAD].into_iter().for_each(|size| data.put_u32(size));
                3
            }
            Self::AllocationContext { is_selected } => {
                data.put_u32(if *is_selected { allocation::CONTEXT_ID } else { 0 });
                data.put_slice(allocation::CONTEXT_NAME);
                4
            }
            Self::Error(error) => {
                data.put_slice(truncate_message(&error.to_string()));
                error.code()
            }
        };
        (kind, data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn option_with_wrong_length_is_invalid() {
        let go = b"\0\0\0\x02vm\0\x01\0\x03".as_slice();
        let context = b"\0\0\0\x02vm\0\0\0\x01\0\0\0\x0fbase:allocation".as_slice();
        for (code, data) in [(7, go), (10, context)] {
            assert!(ClientOption::parse(code, data).is_ok());
            let longer = [data, b"x"].concat();
            for malformed in (0..data.len()).map(|length| &data[..length]).chain([longer.as_slice()]) {
                assert!(matches!(ClientOption::parse(code, malformed), Err(OptionError::Invalid(_))), "{malformed:?}");
            }
        }
    }

    #[test]
    fn wildcards_list_the_context_but_do_not_select_it() {
        for data in [b"\0\0\0\0\0\0\0\0".as_slice(), b"\0\0\0\0\0\0\0\x01\0\0\0\x05base:"] {
            for (code, is_selection) in [(9, false), (10, true)] {
                let expected =
                    ClientOption::MetaContext { export: Vec::new(), is_selection, matches_allocation: !is_selection };
                assert_eq!(ClientOption::parse(code, data), Ok(expected));
            }
        }
    }

    const EXPORT: ExportCapabilities =
        ExportCapabilities { size: 512, is_read_only: true, is_structured: false, reports_allocation: false };

    #[test]
    fn client_flags_select_the_padding() {
        let length = |flags| ClientFlags::parse(flags).map(|flags| flags.export_reply(&EXPORT).len());
        assert_eq!([1, 3, 7, 1 << 31].map(length), [Some(134), Some(10), None, None]);
    }

    #[test]
    fn export_name_has_at_most_4096_bytes() {
        for (length, is_valid) in [(4096, true), (4097, false)] {
            let name = vec![b'x'; length];
            let go = [&length_of(&name).to_be_bytes()[..], &name, &[0, 0]].concat();
            assert_eq!([ClientOption::parse(1, &name).is_ok(), ClientOption::parse(7, &go).is_ok()], [is_valid; 2]);
        }
    }

    #[test]
    fn reply_encoding_matches_specification() {
        for (reply, kind, data) in [
            (OptionReply::ExportName(b"vm".to_vec()), 2, &b"\0\0\0\x02vm"[..]),
            (OptionReply::Export(EXPORT), 3, &[0, 0, 0, 0, 0, 0, 0, 0, 2, 0, 1, 7]),
            (OptionReply::BlockSizes, 3, &[0, 3, 0, 0, 0, 1, 0, 0, 0x10, 0, 2, 0, 0, 0]),
            (OptionReply::AllocationContext { is_selected: true }, 4, b"\0\0\0\x01base:allocation"),
            (OptionReply::Error(OptionError::Unavailable("no".to_owned())), 0x8000_0006, b"no"),
        ] {
            assert_eq!(reply.encode(), (kind, data.to_vec()));
        }
    }
}
