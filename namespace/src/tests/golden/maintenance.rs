//! The bytes of backup times, drained volumes and aborted uploads.

use types::{InodeId, StorageId, Timestamp};

use super::hex;
use crate::command::{Command, DrainVolume, RecordBackup, Request};
use crate::log::LogEntryBatch;
use crate::model::backup::BackupsRow;
use crate::model::upload::AbortedUploadRow;
use crate::model::{codec, key};

#[test]
fn maintenance_records_keep_their_bytes() {
    let [completed, time] = [8, 9].map(Timestamp::from_nanos);
    let storage = StorageId::from_bytes([7; 16]);
    let commands: [Command; 2] =
        [RecordBackup { completed: Some(completed) }.into(), DrainVolume { storage, drain: true }.into()];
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
    let aborted = AbortedUploadRow { directory: InodeId::new(2), id: InodeId::new(4099) };
    let found = [
        hex(&batch.encode()),
        hex(key::BACKUPS),
        hex(&codec::encode(&BackupsRow { attempted: time, completed })),
        hex(&key::aborted_upload(aborted.id)),
        hex(&codec::encode(&aborted)),
        hex(&key::draining_volume(storage)),
    ];
    assert_eq!(found, GOLDEN);
}

const GOLDEN: [&str; 6] = [
    "0181828309f68219011a81088309f68219011b825007070707070707070707070707070707f5",
    "52",
    "01820908",
    "630000000000000003",
    "018202191003",
    "5707070707070707070707070707070707",
];
