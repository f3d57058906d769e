//! The bytes of delegations.

use types::{ByteSize, InodeId, SessionId, Timestamp};

use super::hex;
use crate::command::{
    CommitDeferred, DeferredChange, DeferredCommand, Delegate, Link, Principal, Request, RevokeDelegations,
};
use crate::log::LogEntryBatch;
use crate::model::{DelegationRow, Error, HolderRow, InodeRange, Reply, Reservation, codec, key};
use crate::tests::{LAYOUT, at};

#[test]
fn delegations_keep_their_bytes() {
    let [directory, start, end] = [5, 6, 7].map(InodeId::new);
    let session = SessionId::new(2);
    let time = Timestamp::from_nanos(9);
    let inline_max = ByteSize::new(8);
    let command = DeferredCommand::Link(Link { from: at("a"), to: at("b") });
    let principal = Principal { uid: 3, gid: 4, groups: Vec::new(), path_check: None, verbatim: None };
    let changes = vec![DeferredChange { directory, time, inode: Some(start), principal, command, encryption: None }];
    let commands = [
        Delegate { directory, layout: LAYOUT, inline_max }.into(),
        CommitDeferred { changes, returned: vec![directory], next_inode: start }.into(),
        RevokeDelegations { session }.into(),
    ];
    let batch = LogEntryBatch {
        requests: commands
            .map(|command| Request {
                time,
                origin: None,
                command,
                principal: None,
                relay: None,
                encryption: None,
                precondition: None,
            })
            .into(),
    };
    assert_eq!(LogEntryBatch::decode(&batch.encode()), Ok(batch.clone()));
    let inodes = vec![InodeRange { start, end }];
    let ancestors = vec![InodeId::ROOT];
    let refusal = Some(Error::DelegationLost { directory });
    let reservation = Reservation { time, inodes: inodes.clone() };
    let actual = [
        batch.encode(),
        codec::encode(&DelegationRow { session, granted: time, ancestors, layout: LAYOUT, inline_max }),
        codec::encode(&HolderRow { directories: [directory].into(), inodes }),
        codec::encode(&Reply::Committed { applied: 1, refusal, recalled: vec![directory], reservation }),
        key::delegation(directory),
        key::delegation_below(InodeId::ROOT, directory),
        key::holder(session),
    ];
    assert_eq!(actual.map(|bytes| hex(&bytes)), GOLDEN);
}

const GOLDEN: [&str; 7] = [
    "0181838309f68219010e8305820310088309f68219010f8381850509068303048082181e818282014161820141628105068309f6821901108102",
    "01850209810182031008",
    "0182810581820607",
    "018219010f84018219011081058105820981820607",
    "440000000000000005",
    "4500000000000000010000000000000005",
    "480000000000000002",
];
