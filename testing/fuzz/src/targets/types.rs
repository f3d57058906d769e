use std::fmt::{Debug, Display};
use std::str::FromStr;

use types::acl::Acl;
use types::journal::{self, PREAMBLE, RecordHeader};
use types::token::datanode::DatanodeKeys;
use types::token::{Key, Keys, Right, Secret, Subject, Token};
use types::{BlockId, ByteSize, ClusterId, GenStamp, InodeId, JobId, NodeId, Path, Timestamp, duration, text};

pub(crate) fn acl(input: &[u8]) -> bool {
    let Ok(Some(list)) = Acl::of_xattr(input) else { return false };
    assert_eq!(Acl::of_xattr(&list.to_xattr()), Ok(Some(list.clone())));
    assert_eq!(list.into_entries().build().map(|list| list.to_xattr().len()), Ok(input.len()));
    true
}

/// No input is a good token but those that the key made.
pub(crate) fn block_token(input: &[u8]) -> bool {
    let block = BlockId::new(InodeId::new(0x12_3456), 3);
    let subject = Subject { cluster: ClusterId::from_bytes([7; 16]), block, generation: GenStamp::new(5) };
    let token = Token::from_bytes(input);
    let key = Key::new(2, &Secret::from_bytes([2; 32]));
    let expires = Timestamp::from_nanos(1_700_000_000_000_000_000);
    let good = key.sign(&subject, Right::Write, expires);
    let keys: Keys = std::iter::once(key.clone()).collect();
    let accepted = keys.check(&token, &subject, &[Right::Write], Timestamp::EPOCH).is_ok();
    assert_eq!(accepted, token == good);

    // Others may have a token for datanodes as well: what counts is the first code for this one.
    let node = NodeId::new(3);
    let own = Key::new(2, &key.secret_of(&[3; 32]));
    let good = key.sign_for(&subject, Right::Write, expires, [(node, &own)]);
    let keys = DatanodeKeys::own(node, std::iter::once(own).collect());
    let accepted_by_one = keys.check(&token, &subject, &[Right::Write], Timestamp::EPOCH).is_ok();
    let cut = token.only_for(|other| other == node);
    // A malformed token is not cut, and is refused even if it starts with a good one.
    let is_well_formed = token.only_for(|_| false) != token;
    assert_eq!(accepted_by_one, is_well_formed && cut.as_bytes().starts_with(good.as_bytes()));
    accepted || accepted_by_one
}

/// The records of a journal encode to the bytes from which they were read.
pub(crate) fn journal(input: &[u8]) -> bool {
    let read = |position: u64| input[position as usize..].first_chunk().copied().ok_or(position);
    let records = journal::records(PREAMBLE.len() as u64, input.len() as u64, read).expect("it reads within the input");
    let mut position = PREAMBLE.len();
    for record in &records {
        assert!(input[position..].starts_with(&record.encode()));
        position += RecordHeader::SIZE + record.length as usize;
        assert!(position <= input.len());
    }
    !records.is_empty()
}

pub(crate) fn byte_size(input: &[u8]) -> bool {
    reads_back::<ByteSize>(input)
}

pub(crate) fn duration(input: &[u8]) -> bool {
    let Some(read) = str::from_utf8(input).ok().and_then(|text| duration::parse(text).ok()) else { return false };
    assert_eq!(duration::parse(&humantime::format_duration(read).to_string()), Ok(read));
    true
}

pub(crate) fn id(input: &[u8]) -> bool {
    [
        reads_back::<BlockId>(input),
        reads_back::<ClusterId>(input),
        reads_back::<InodeId>(input),
        reads_back::<JobId>(input),
        reads_back::<NodeId>(input),
    ]
    .contains(&true)
}

pub(crate) fn path(input: &[u8]) -> bool {
    let Ok(path) = Path::parse(input) else { return false };
    let bytes = path.to_bytes();
    // One that had no slash in front may be too long with it.
    assert!(bytes.len() > types::MAX_PATH || Path::parse(&bytes) == Ok(path));
    true
}

pub(crate) fn text_file(input: &[u8]) -> bool {
    let Ok(read) = text::decode(input) else { return false };
    // A second byte-order mark is a character of the text.
    assert!(read.starts_with('\u{feff}') || text::decode(read.as_bytes()).as_ref() == Ok(&read));
    true
}

/// Whether the input is a value of this type, which then reads back from how it is shown.
fn reads_back<T: FromStr<Err: Debug + PartialEq> + Display + Debug + PartialEq>(input: &[u8]) -> bool {
    let Some(value) = str::from_utf8(input).ok().and_then(|text| text.parse::<T>().ok()) else { return false };
    assert_eq!(value.to_string().parse::<T>(), Ok(value));
    true
}
