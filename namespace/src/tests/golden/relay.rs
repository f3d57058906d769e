//! The bytes of relayed commands, and of their rows.

use types::{InodeId, SessionId, Timestamp};

use super::hex;
use crate::command::{Command, ExpireCalls, RecordCall, Relay, Request, TakeLease};
use crate::log::LogEntryBatch;
use crate::model::{CallId, HdfsConventions, LeaseRow, Reply, SessionRow, codec, key};

#[test]
fn relays_keep_their_bytes() {
    let time = Timestamp::from_nanos(9);
    let call = CallId { client: [1; 16], number: 2 };
    let commands: [Command; 3] = [
        TakeLease { inode: InodeId::new(7) }.into(),
        ExpireCalls { after: vec![b'@'], limit: 3 }.into(),
        RecordCall { call, until: time, value: None }.into(),
    ];
    let mut requests = commands.map(|command| Request {
        time,
        origin: None,
        command,
        principal: None,
        relay: None,
        encryption: None,
        precondition: None,
    });
    requests[0].relay = Some(Relay { writer: Some("w".to_owned()), call: Some(call), grant: None, conventions: None });
    let batch = LogEntryBatch { requests: requests.into() };
    assert_eq!(LogEntryBatch::decode(&batch.encode()), Ok(batch.clone()));
    let lease =
        LeaseRow { writer: Some(SessionId::new(5)), is_relayed: Some(true), ..LeaseRow::new(SessionId::new(4)) };
    let client = "w".to_owned();
    let session = SessionRow {
        client,
        opened: time,
        ending: false,
        locks: 0,
        open_files: 0,
        owner: None,
        writer: Some(6),
        allowance: None,
    };
    let found =
        [batch.encode(), codec::encode(&lease), codec::encode(&session), key::writer(6, "w"), key::call(8, 6, call)];
    assert_eq!(found.map(|bytes| hex(&bytes)), GOLDEN);
}

#[test]
fn conventions_and_recorded_values_keep_their_bytes() {
    let relay = Relay { conventions: Some(HdfsConventions { permissions: true }), ..Relay::default() };
    let call = CallId { client: [1; 16], number: 2 };
    let record = RecordCall { call, until: Timestamp::from_nanos(9), value: Some(5) };
    let found = [codec::encode(&relay), codec::encode(&record), codec::encode(&Reply::RecordedValue { value: 5 })];
    let expected = ["0184f6f6f681f5", "0183825001010101010101010101010101010101020905", "01821901428105"];
    assert_eq!(found.map(|bytes| hex(&bytes)), expected);
    assert_eq!([relay.since().get(), Command::from(record).since().get()], [4, 4]);
}

const GOLDEN: [&str; 5] = [
    "0181838509f6821901408107f68261778250010101010101010101010101010101010283\
     09f682190141824140038309f6821901428282500101010101010101010101010101010102\
     09",
    "018504f6f605f5",
    "0187617709f40000f606",
    "510000000677",
    "4000000008000000060101010101010101010101010101010100000002",
];
