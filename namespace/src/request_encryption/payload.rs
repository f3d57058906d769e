//! Finds and encrypts the byte strings of a command that are content of a file.

use encryption::{Cipher, KeyPurpose, Salt};

use crate::command::{Command, DeferredCommand, Publish, WriteExtents};
use crate::model::StreamSection::{Content, PartList, Properties};
use crate::model::named_key::NamedKeyRow;
use crate::model::{
    ContentRevision, Edit, InodeRow, Outcome, PublishedContent, QueryError, RequestEncryption, StreamSection, View,
};
use crate::rules::access::AccessContext;
use crate::rules::key_access::{self, Decryptor};

/// The byte strings of a command, in the order of their sections.
pub(super) type Payload<'a> = Vec<(StreamSection, &'a mut Vec<u8>)>;

pub(super) fn of_command(command: &mut Command) -> Payload<'_> {
    match command {
        Command::PutInline(put) => vec![(Content, &mut put.content)],
        Command::Publish(Publish { publication }) => match &mut publication.content {
            PublishedContent::Inline { content, .. } => {
                vec![(Content, content), (Properties, &mut publication.properties)]
            }
            _ => vec![(Properties, &mut publication.properties)],
        },
        Command::CreateUpload(create) => vec![(Properties, &mut create.properties)],
        Command::PutPart(put) => vec![(Properties, &mut put.part.properties)],
        Command::CompleteUpload(complete) => {
            vec![(Properties, &mut complete.completion.properties), (PartList, &mut complete.completion.part_list)]
        }
        Command::SetXattr(set) => vec![(Properties, &mut set.value)],
        Command::CommitDeferred(commit) => {
            commit.changes.iter_mut().flat_map(|change| of_deferred(&mut change.command)).collect()
        }
        other => write_of(other).map(of_write).unwrap_or_default(),
    }
}

pub(super) fn of_deferred(command: &mut DeferredCommand) -> Payload<'_> {
    match command {
        DeferredCommand::WriteExtents(write) => of_write(write),
        _ => Vec::new(),
    }
}

pub(super) const fn write_of(command: &mut Command) -> Option<&mut WriteExtents> {
    match command {
        Command::WriteExtents(write) => Some(write),
        Command::CheckpointJournal(checkpoint) => checkpoint.write.as_mut(),
        _ => None,
    }
}

fn of_write(write: &mut WriteExtents) -> Payload<'_> {
    let edits = write.edits.iter_mut().filter_map(|edit| match edit {
        Edit::Bytes { content, .. } => Some(content),
        Edit::Block { .. } => None,
    });
    edits.chain(&mut write.inline).map(|bytes| (Content, bytes)).collect()
}

/// Encrypts a payload under the active version of a key, and returns its cipher.
pub(super) fn encrypt(
    payload: Payload<'_>,
    caller: AccessContext<'_>,
    key: &NamedKeyRow,
    salt: Salt,
) -> Outcome<Cipher> {
    let (version, secret) = key_access::active_secret(caller, key)?;
    if !payload.is_empty() {
        let mut encryptor = secret.derive(KeyPurpose::Inline, salt).into_encryptor();
        for (section, bytes) in payload {
            encryptor.skip(section.start().saturating_sub(encryptor.position()));
            encryptor.encrypt(bytes);
        }
    }
    Ok(Cipher::new(key.id, version, salt))
}

/// Replaces a payload by zeros. The lengths stay, so `apply` finds the refusal that the original would get.
pub(super) fn withhold(payload: Payload<'_>) -> RequestEncryption {
    payload.into_iter().for_each(|(_, bytes)| bytes.fill(0));
    RequestEncryption::Withheld
}

/// Compares a write with the plaintext of an inline file, which `apply` cannot do, and records whether it keeps all bytes.
///
/// A difference is not refused here: `apply` checks permissions first, so the comparison reveals nothing to other users.
pub(super) fn verify_write(
    view: &dyn View,
    caller: AccessContext<'_>,
    write: &mut WriteExtents,
    row: Option<&InodeRow>,
) -> Outcome<()> {
    let expected = write.inline.as_mut().map(std::mem::take);
    let Some(row) = row else { return Ok(()) };
    let file = row.require_file()?;
    let Some(content) = file.data.inline_content() else { return Ok(()) };
    let old = match Decryptor::new(view, caller).content(content) {
        Err(QueryError::Refused(_)) if expected.is_none() => return Ok(()),
        result => result?,
    };
    let repeats_old_bytes = |edit: &Edit| match edit {
        Edit::Bytes { offset, content } => {
            old.iter().skip(usize::try_from(*offset).unwrap_or(usize::MAX)).zip(content).all(|(old, new)| old == new)
        }
        Edit::Block { .. } => false,
    };
    let keeps_bytes = expected.map_or_else(|| write.edits.iter().all(repeats_old_bytes), |expected| expected == old);
    write.verified = keeps_bytes.then_some(ContentRevision { inode: row.inode, changes: file.changes });
    Ok(())
}
