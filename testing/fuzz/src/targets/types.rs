use std::fmt::{Debug, Display};
use std::str::FromStr;

use types::acl::Acl;
use types::journal::{self, PREAMBLE, RecordHeader};
use types::token::datanode::DatanodeKeys;
use types::token::{Key, Keys, Right, Secret, Subject, Token};
use types::{BlockId, ByteSize, ClusterId, GenStamp, InodeId, JobId, NodeId, Path, Timestamp, duration, text};

/// Returns whether the input is an ACL in the format of an extended attribute, and checks that it round-trips.
pub(crate) fn acl(input: &[u8]) -> bool {
    let Ok(Some(acl)) = Acl::of_xattr(input) else { return false };
    assert_eq!(Acl::of_xattr(&acl.to_xattr()), Ok(Some(acl.clone())));
    assert_eq!(acl.into_entries().build().map(|acl| acl.to_xattr().len()), Ok(input.len()));
    true
}

/// Returns whether the input is accepted as a block token, and checks that it is only if it was signed with the key.
pub(crate) fn block_token(input: &[u8]) -> bool {
    let block = BlockId::new(InodeId::new(0x12_3456), 3);
    let subject = Subject { cluster: ClusterId::from_bytes([7; 16]), block, generation: GenStamp::new(5) };
    let token = Token::from_bytes(input);
    let key = Key::new(2, &Secret::from_bytes([2; 32]));
    let expiry = Timestamp::from_nanos(1_700_000_000_000_000_000);
    let valid_token = key.sign(&subject, Right::Write, expiry);
    let keys: Keys = std::iter::once(key.clone()).collect();
    let is_accepted = keys.check(&token, &subject, &[Right::Write], Timestamp::EPOCH).is_ok();
    assert_eq!(is_accepted, token == valid_token);

    // A token may have codes for several datanodes. Only the first code for this datanode is checked.
    let node = NodeId::new(3);
    let node_key = Key::new(2, &key.secret_of(&[3; 32]));
    let valid_token = key.sign_for(&subject, Right::Write, expiry, [(node, &node_key)]);
    let keys = DatanodeKeys::own(node, std::iter::once(node_key).collect());
    let is_accepted_by_node = keys.check(&token, &subject, &[Right::Write], Timestamp::EPOCH).is_ok();
    let node_token = token.only_for(|other| other == node);
    // `only_for` leaves a malformed token unchanged. It is rejected even if it starts with a valid token.
    let is_well_formed = token.only_for(|_| false) != token;
    assert_eq!(is_accepted_by_node, is_well_formed && node_token.as_bytes().starts_with(valid_token.as_bytes()));
    is_accepted || is_accepted_by_node
}

/// Returns whether the input is a journal with at least one record, and checks that each record header encodes to the
/// bytes from which it was read.
pub(crate) fn journal(input: &[u8]) -> bool {
    let read_header = |position: u64| input[position as usize..].first_chunk().copied().ok_or(position);
    let records = journal::records(PREAMBLE.len() as u64, input.len() as u64, read_header)
        .expect("all reads are within the input");
    let mut position = PREAMBLE.len();
    for record in &records {
        assert!(input[position..].starts_with(&record.encode()));
        position += RecordHeader::SIZE + record.length as usize;
        assert!(position <= input.len());
    }
    !records.is_empty()
}

pub(crate) fn byte_size(input: &[u8]) -> bool {
    round_trips::<ByteSize>(input)
}

pub(crate) fn duration(input: &[u8]) -> bool {
    let Some(value) = str::from_utf8(input).ok().and_then(|text| duration::parse(text).ok()) else { return false };
    assert_eq!(duration::parse(&humantime::format_duration(value).to_string()), Ok(value));
    true
}

pub(crate) fn id(input: &[u8]) -> bool {
    [
        round_trips::<BlockId>(input),
        round_trips::<ClusterId>(input),
        round_trips::<InodeId>(input),
        round_trips::<JobId>(input),
        round_trips::<NodeId>(input),
    ]
    .contains(&true)
}

pub(crate) fn path(input: &[u8]) -> bool {
    let Ok(path) = Path::parse(input) else { return false };
    let bytes = path.to_bytes();
    // A path without a leading slash may exceed the limit once the slash is added.
    assert!(bytes.len() > types::MAX_PATH || Path::parse(&bytes) == Ok(path));
    true
}

pub(crate) fn text_file(input: &[u8]) -> bool {
    let Ok(content) = text::decode(input) else { return false };
    // A second byte-order mark is a character of the text.
    assert!(content.starts_with('\u{feff}') || text::decode(content.as_bytes()).as_ref() == Ok(&content));
    true
}

/// Returns whether the input parses as a `T`, and checks that the value round-trips through `Display`.
fn round_trips<T: FromStr<Err: Debug + PartialEq> + Display + Debug + PartialEq>(input: &[u8]) -> bool {
    let Some(value) = str::from_utf8(input).ok().and_then(|text| text.parse::<T>().ok()) else { return false };
    assert_eq!(value.to_string().parse::<T>(), Ok(value));
    true
}
