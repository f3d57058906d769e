//! Decodes the operations on write journals.

use namespace::command::{AcceptJournalLoss, CheckpointJournal, CloseJournal, Command, OpenJournal};
use namespace::journal::JournalRecord;
use proto::{WireError, v1};
use types::Timestamp;
use types::journal::MAX_UNCOMMITTED;

use super::{ClientRequest, RequestRefusal, TargetConstraints, content, inode, invalid_field, place, short_list};
use crate::settings::NamenodeSettings;

/// The records that a datanode found after the checkpoint of a journal.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct JournalTail {
    pub(crate) records: Vec<JournalRecord>,
    /// The time of the last record.
    pub(crate) mtime: Timestamp,
}

pub(super) fn open(wire: v1::OpenJournal) -> Result<ClientRequest, WireError> {
    let exclude = short_list(wire.exclude, "OpenJournal.exclude")?;
    let avoid = short_list(wire.avoid, "OpenJournal.avoid")?;
    let command = OpenJournal { inode: inode(wire.inode, "OpenJournal.inode")?, targets: Vec::new() };
    Ok(ClientRequest::Command(
        command.into(),
        Some(TargetConstraints {
            exclude,
            avoid,
            only_node: None,
            client_host: wire.client_host,
            spread: None,
            class: None,
        }),
    ))
}

pub(super) fn checkpoint(wire: v1::CheckpointJournal, settings: &NamenodeSettings) -> Result<Command, RequestRefusal> {
    let block = proto::block_id(wire.block, "CheckpointJournal.block")?;
    let write = wire.write.map(|write| content::write(write, settings)).transpose()?;
    Ok(CheckpointJournal { block, checkpoint: wire.checkpoint, write }.into())
}

pub(super) fn close(wire: v1::CloseJournal) -> Result<Command, WireError> {
    Ok(CloseJournal { block: proto::block_id(wire.block, "CloseJournal.block")?, replay: wire.replay }.into())
}

pub(super) fn accept_loss(wire: v1::AcceptJournalLoss) -> Result<Command, WireError> {
    Ok(AcceptJournalLoss { place: place(wire.place, "AcceptJournalLoss.place")? }.into())
}

pub(super) fn tail(wire: v1::JournalRecords) -> Result<JournalTail, WireError> {
    let v1::JournalRecords { offsets, lengths, mtime } = wire;
    if offsets.len() != lengths.len() || offsets.len() > MAX_UNCOMMITTED {
        return Err(invalid_field(
            "TaskResult.records",
            "has too many records, or different numbers of lengths and offsets",
        ));
    }
    let records = offsets.into_iter().zip(lengths).map(|(offset, length)| JournalRecord { offset, length }).collect();
    Ok(JournalTail { records, mtime: Timestamp::from_signed_nanos(mtime) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_record_lists_are_refused() {
        let read = |offsets, lengths| {
            tail(v1::JournalRecords { offsets: vec![0; offsets], lengths: vec![1; lengths], mtime: 0 }).is_ok()
        };
        assert!(read(MAX_UNCOMMITTED, MAX_UNCOMMITTED));
        assert!(!read(2, 1) && !read(MAX_UNCOMMITTED + 1, MAX_UNCOMMITTED + 1));
    }
}
