//! The bytes of grants, rewrite counts, writable handles and sealing.

use types::{ByteSize, InodeId, SessionId, Timestamp};

use super::hex;
use crate::command::{CloneRange, Command, ContentTerms, Relay, SealObjects};
use crate::model::{
    BucketLayout, BucketRow, FileBody, FileData, HandlesRow, LeaseGrant, LeaseRow, SealingProgress, codec,
};
use crate::tests::at;

#[test]
fn handles_keep_their_bytes() {
    let inode = InodeId::new(7);
    let time = Timestamp::from_nanos(9);
    let grant = Some(LeaseGrant { number: 8, start: ByteSize::new(3) });
    let sealing = Some(SealingProgress { next_inode: inode, after: b"k".to_vec() });
    let terms = ContentTerms { mtime: None, clear_suid: false, grace_nanos: 0, inline_max: ByteSize::ZERO };
    let from = at("/f");
    let to = at("/g");
    let clone =
        CloneRange { from, offset: 0, length: 1, to, to_offset: 0, terms, snapshot: None, large_step: Some(true) };
    let file = FileBody {
        mtime: time,
        ctime: time,
        length: ByteSize::ZERO,
        replication: 1,
        block_size: ByteSize::new(2),
        writing: false,
        data: FileData::Blocks { next_block: 0, extents: 0 },
        changes: 6,
        holes: None,
        spread: None,
        class: None,
        rewrites: Some(5),
        key: None,
        changed_at: None,
        is_key_chosen: None,
    };
    let found = [
        codec::encode(&Relay { writer: Some("w".to_owned()), call: None, grant: Some((inode, 8)), conventions: None }),
        codec::encode(&LeaseRow { grant, ..LeaseRow::new(SessionId::new(4)) }),
        codec::encode(&HandlesRow { count: 2, writers: Some(1) }),
        codec::encode(&BucketRow { inode, created: time, layout: BucketLayout::Tree, sealing }),
        codec::encode(&Command::from(SealObjects { bucket: "b".to_owned() })),
        codec::encode(&Command::from(clone)),
        codec::encode(&file),
    ];
    assert_eq!(found.map(|bytes| hex(&bytes)), GOLDEN);
}

const GOLDEN: [&str; 7] = [
    "01836177f6820708",
    "018604f6f6f6f6820803",
    "01820201",
    "01840709008207416b",
    "018219015c816162",
    "0182182d888201422f6600018201422f670084f6f40000f6f5",
    "018c0909000102f4820082000006f6f6f605",
];
