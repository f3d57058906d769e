//! Measures the content that a command commits. The bytes of blocks do not pass a namenode, but their lengths do.

use namespace::command::{BlockDone, Command, DeferredCommand, PartContent, PublishedContent, WriteExtents};

/// Returns the length of the blocks and of the inline content that a command adds to files. Copies and journals do not count.
pub(crate) fn written_bytes(command: &Command) -> u64 {
    match command {
        Command::PutInline(put) => put.content.len() as u64,
        Command::PutBlocks(put) => length_of(&put.blocks),
        Command::AddBlock(add) => length_of(add.previous.as_slice()),
        Command::Complete(complete) => length_of(complete.last.as_slice()),
        Command::WriteExtents(write) => length_of_write(write),
        Command::CheckpointJournal(checkpoint) => checkpoint.write.as_ref().map_or(0, length_of_write),
        Command::Publish(publish) => match &publish.publication.content {
            PublishedContent::Inline { content, .. } => content.len() as u64,
            PublishedContent::Written { last, .. } => length_of(last.as_slice()),
            PublishedContent::Copied { .. } | PublishedContent::Directory { .. } => 0,
        },
        Command::PutPart(put) => match &put.part.content {
            PartContent::Written { last, .. } => length_of(last.as_slice()),
            PartContent::Shared { .. } => 0,
        },
        Command::CommitDeferred(commit) => {
            let length = |command: &DeferredCommand| match command {
                DeferredCommand::WriteExtents(write) => length_of_write(write),
                _ => 0,
            };
            commit.changes.iter().map(|change| length(&change.command)).fold(0, u64::saturating_add)
        }
        _ => 0,
    }
}

/// The lengths have not been checked yet.
fn length_of(blocks: &[BlockDone]) -> u64 {
    blocks.iter().map(|block| block.length.get()).fold(0, u64::saturating_add)
}

fn length_of_write(write: &WriteExtents) -> u64 {
    length_of(&write.blocks).saturating_add(write.inline.as_ref().map_or(0, |content| content.len() as u64))
}
