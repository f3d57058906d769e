//! The bytes of write journals.

use types::{BlockId, ByteSize, GenStamp, InodeId, SessionId, Timestamp};

use super::hex;
use crate::command::{AcceptJournalLoss, CheckpointJournal, CloseJournal, Command, OpenJournal, ReplayJournal};
use crate::model::{BlockDone, Error, JournalError, JournalRecord, JournalRow, codec, key};
use crate::tests::at;

#[test]
fn journals_keep_their_bytes() {
    let inode = InodeId::new(5);
    let session = SessionId::new(2);
    let block = BlockId::new(inode, 1);
    let recovered = BlockDone { block, generation: GenStamp::new(3), length: ByteSize::new(9), replicas: Vec::new() };
    let records = vec![JournalRecord { offset: 6, length: 7 }];
    let mtime = Timestamp::from_nanos(4);
    let commands: [Command; 5] = [
        OpenJournal { inode, targets: Vec::new() }.into(),
        CheckpointJournal { block, checkpoint: 8, write: None }.into(),
        CloseJournal { block, replay: true }.into(),
        ReplayJournal { recovered, records, mtime, grace_nanos: 10 }.into(),
        AcceptJournalLoss { place: at("a") }.into(),
    ];
    let rows = [
        codec::encode(&JournalRow { session, block, checkpoint: 8, accepts_loss: false }),
        codec::encode(&Error::from(JournalError::Lost { inode })),
        key::journal(inode),
        key::journal_of_session(session, inode),
    ];
    let found: Vec<String> = commands.iter().map(codec::encode).chain(rows).map(|bytes| hex(&bytes)).collect();
    assert_eq!(found, GOLDEN);
}

const GOLDEN: [&str; 9] = [
    "0182190136820580",
    "01821901378282050108",
    "018219013882820501f5",
    "0182190139848482050103098081820607040a",
    "018219013a8182014161",
    "01840282050108f4",
    "01821901368182018105",
    "4c0000000000000005",
    "4700000000000000020000000000000005",
];
