//! Entry points for fuzzing. Each returns whether the input was accepted.

use crate::protocol::option::{self, ClientOption, OptionHeader};
use crate::protocol::request::{self, ExportCapabilities, RequestHeader};

/// Parses an option of the negotiation, with its header.
pub fn option(input: &[u8]) -> bool {
    let Some((header, data)) = input.split_first_chunk::<{ option::HEADER_LENGTH }>() else { return false };
    OptionHeader::parse(header).is_some_and(|header| ClientOption::parse(header.code, data).is_ok())
}

/// Parses a request for a disk of 1 GiB.
pub fn request(input: &[u8]) -> bool {
    let export =
        ExportCapabilities { size: 1 << 30, is_read_only: false, is_structured: true, reports_allocation: true };
    let header = input.first_chunk::<{ request::HEADER_LENGTH }>().and_then(RequestHeader::parse);
    header.is_some_and(|header| header.command(&export).is_ok())
}
