//! Finds the key of the file that a command creates or changes. A new file gets the first of these that exists:
//!
//! 1. The key that the request names.
//! 2. For a copy of an object onto itself, its key, if that was chosen.
//! 3. The key of the directory.
//! 4. For such a copy, its present key.
//!
//! If a directory requires another key than that, the command is refused.

use encryption::KeyId;
use types::InodeId;

use crate::command::{
    AddBlock, Append, CheckpointJournal, CloneRange, Command, Concat, Create, Delegate, Grow, OpenHandle, OpenJournal,
    Publish, Punch, PutBlocks, PutInline, SourceObjectRef, TakeLease, Truncate, WriteExtents,
};
use crate::model::ciphertext::is_encrypted_xattr;
use crate::model::named_key::LIFECYCLE_SINCE;
use crate::model::{
    InodeBody, InodeRow, IntendedPath, Outcome, PathRef, PublishedContent, QueryError, Rows, UploadName, View,
    ViewError,
};
use crate::rules::access::AccessContext;
use crate::rules::home::InodeLocation;
use crate::rules::{directory_policy, file_keys, key_access, required_keys, resolve, upload};

/// The inputs to the choice of a key that a command does not contain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct KeyOptions {
    /// Whether the client supports encryption.
    pub is_supported: bool,
    /// The key that the client has chosen for a new file, an upload or preallocated blocks.
    pub name: Option<String>,
    /// Whether the original of a transferred file had a chosen key. Otherwise `name` is a choice unless the directory has that key.
    pub is_chosen: Option<bool>,
    /// The destination of a file that is created without a name.
    pub target: Option<FileTarget>,
}

/// The future place of an unnamed file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileTarget {
    Path(IntendedPath),
    Part(UploadName),
}

/// The key that a command needs.
pub(super) enum KeySelection {
    Plaintext,
    /// The file, its directory or its upload was not found. `apply` reports why.
    Unresolved,
    Key {
        key: KeyId,
        /// The file, if it exists.
        file: Option<Box<InodeRow>>,
        /// Whether a new file or upload records the key as chosen.
        is_chosen: bool,
    },
}

impl KeySelection {
    pub(super) fn of_key(key: Option<KeyId>) -> Self {
        key.map_or(Self::Plaintext, |key| Self::Key { key, file: None, is_chosen: false })
    }

    fn of_row(row: InodeRow) -> Self {
        row.encryption_key().map_or(Self::Plaintext, |key| Self::Key {
            key,
            file: Some(Box::new(row)),
            is_chosen: false,
        })
    }

    const fn key(&self) -> Option<KeyId> {
        match self {
            Self::Key { key, .. } => Some(*key),
            Self::Plaintext | Self::Unresolved => None,
        }
    }
}

/// Returns whether the cluster level lets rows record that a key was chosen.
pub(super) fn records_choices(view: &dyn View) -> Result<bool, ViewError> {
    Ok(view.system()?.is_some_and(|system| system.level >= LIFECYCLE_SINCE))
}

pub(super) fn select(
    view: &dyn View,
    caller: AccessContext<'_>,
    command: &Command,
    options: &KeyOptions,
) -> Outcome<KeySelection> {
    let selector = KeySelector { view, caller, name: options.name.as_deref(), is_chosen: options.is_chosen };
    match command {
        Command::Create(Create { destination: Some(destination), .. })
        | Command::PutInline(PutInline { destination, .. })
        | Command::PutBlocks(PutBlocks { destination, .. }) => {
            selector.new_file_at(&destination.place, destination.parents)
        }
        // The command does not resolve the target. If the caller cannot reach it, the blocks are written all the same.
        Command::Create(_) => selector.unnamed(options.target.as_ref(), AccessContext::SYSTEM),
        // A new block reveals nothing, and only a file with the same key accepts it.
        Command::AllocateBlocks(_) => {
            let key = selector.name.map(|name| key_access::find(view, name)).transpose()?;
            Ok(KeySelection::of_key(key.map(|key| key.id)))
        }
        Command::AddBlock(AddBlock { inode, .. }) | Command::TakeLease(TakeLease { inode }) => {
            selector.leased_file(*inode)
        }
        Command::OpenJournal(OpenJournal { inode, .. }) => {
            existing_file(view, caller, &PathRef { base: *inode, path: Vec::new() })
        }
        Command::WriteExtents(WriteExtents { place, .. })
        | Command::CheckpointJournal(CheckpointJournal { write: Some(WriteExtents { place, .. }), .. })
        | Command::Append(Append { place, .. })
        | Command::Truncate(Truncate { place, .. })
        | Command::Grow(Grow { place, .. })
        | Command::Punch(Punch { place, .. })
        | Command::CloneRange(CloneRange { to: place, .. })
        | Command::Concat(Concat { to: place, .. }) => existing_file(view, caller, place),
        Command::SetXattr(set) if is_encrypted_xattr(&set.name) => {
            Ok(find_inode(view, caller, &set.place)?.map_or(KeySelection::Unresolved, KeySelection::of_row))
        }
        Command::OpenHandle(open) => selector.handle(open),
        Command::Publish(Publish { publication }) => match &publication.content {
            PublishedContent::Copied { source, .. }
                if source.bucket == publication.bucket && source.key == publication.key =>
            {
                selector.rewritten_object(source)
            }
            PublishedContent::Inline { .. } | PublishedContent::Copied { .. } => {
                selector.object(&publication.bucket, &publication.key)
            }
            PublishedContent::Written { inode, .. } => selector.leased_file(*inode),
            PublishedContent::Directory { .. } => Ok(KeySelection::Plaintext),
        },
        Command::CreateUpload(create) => selector.object(&create.bucket, &create.key),
        Command::PutPart(put) => selector.upload(&put.upload),
        Command::CompleteUpload(complete) => selector.upload(&complete.completion.upload),
        Command::Delegate(delegate) => selector.check_delegation(delegate).map(|()| KeySelection::Plaintext),
        _ => Ok(KeySelection::Plaintext),
    }
}

/// Returns the name of the key that a new file would get, with `name` as the client's choice. Fails if the caller cannot use it.
pub fn new_file_key(
    view: &dyn View,
    caller: AccessContext<'_>,
    target: &FileTarget,
    name: Option<&str>,
) -> Result<Option<String>, QueryError> {
    let key = KeySelector { view, caller, name, is_chosen: None }.unnamed(Some(target), caller)?.key();
    key.map(|key| Ok(key_access::usable(view, caller, key)?.name)).transpose()
}

pub(super) fn existing_file(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Outcome<KeySelection> {
    // A symbolic link may lead to an encrypted file.
    let file = find_inode(view, caller, place)?.filter(|row| matches!(row.body, InodeBody::File(_)));
    Ok(file.map_or(KeySelection::Unresolved, KeySelection::of_row))
}

fn find_inode(view: &dyn View, caller: AccessContext<'_>, place: &PathRef) -> Outcome<Option<InodeRow>> {
    Ok(unless_refused(resolve::find_inode(view, caller, place))?.map(|(_, row)| row))
}

fn unless_refused<T>(outcome: Outcome<T>) -> Outcome<Option<T>> {
    match outcome {
        Err(QueryError::Refused(_)) => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Resolves the places of one command. Each lookup must succeed if that of `apply` does, or the client would retry forever.
struct KeySelector<'a> {
    view: &'a dyn View,
    caller: AccessContext<'a>,
    name: Option<&'a str>,
    is_chosen: Option<bool>,
}

impl KeySelector<'_> {
    /// Returns the key that the client has chosen, or else that of the directory.
    fn choose(&self, directory: Option<InodeId>) -> Outcome<KeySelection> {
        let inherited = directory.map(|directory| file_keys::nearest(self.view, directory)).transpose()?;
        let inherited = inherited.flatten().map(|(key, _)| key);
        let check_required = |key| match directory.filter(|_| inherited.is_some()) {
            Some(directory) => required_keys::check(self.view, required_keys::in_directory(self.view, directory)?, key),
            None => Ok(()),
        };
        let Some(name) = self.name else { return check_required(inherited).map(|()| KeySelection::of_key(inherited)) };
        let chosen = key_access::find(self.view, name)?;
        key_access::check_enabled(&chosen)?;
        let differs = Some(chosen.id) != inherited;
        if differs {
            key_access::check_may_choose(self.caller, &chosen)?;
        }
        check_required(Some(chosen.id))?;
        Ok(KeySelection::Key { key: chosen.id, file: None, is_chosen: self.is_chosen.unwrap_or(differs) })
    }

    fn new_file_at(&self, place: &PathRef, creates_parents: bool) -> Outcome<KeySelection> {
        let slot = match unless_refused(resolve::slot(self.view, self.caller, place))? {
            Some(slot) => slot,
            None if creates_parents => return self.new_file_with_parents(&IntendedPath::Place(place.clone())),
            None => return Ok(KeySelection::Unresolved),
        };
        // A file never replaces a directory, and the client may have meant to store it in there.
        if self.view.entry(slot.directory, &slot.name)?.is_some_and(|row| row.body == InodeBody::Directory) {
            return Ok(KeySelection::Unresolved);
        }
        self.choose(Some(slot.directory))
    }

    fn new_file_with_parents(&self, path: &IntendedPath) -> Outcome<KeySelection> {
        match unless_refused(directory_policy::deepest_existing_directory(self.view, self.caller, path))? {
            Some(directory) => self.choose(Some(directory)),
            None => Ok(KeySelection::Unresolved),
        }
    }

    fn object(&self, bucket: &str, key: &[u8]) -> Outcome<KeySelection> {
        self.new_file_with_parents(&IntendedPath::Key { bucket: bucket.to_owned(), key: key.to_vec() })
    }

    /// Returns the key of an object that is copied onto itself. Keeping a key needs no right to choose it, and `apply` refuses
    /// a source that is not this object.
    fn rewritten_object(&self, source: &SourceObjectRef) -> Outcome<KeySelection> {
        let original = InodeLocation::find(self.view, source.inode)?;
        let state = original.and_then(|(_, row)| row.encryption_key().zip(row.encrypted_state()));
        let Some((key, state)) = state else { return self.object(&source.bucket, &source.key) };
        let inherited = Self { name: None, ..*self }.object(&source.bucket, &source.key)?.key();
        let keeps_key = match self.name {
            Some(name) => key_access::find(self.view, name)?.id == key,
            None => state.is_key_chosen || inherited.is_none(),
        };
        if !keeps_key {
            return self.object(&source.bucket, &source.key);
        }
        let target = IntendedPath::Key { bucket: source.bucket.clone(), key: source.key.clone() };
        let directory = directory_policy::deepest_existing_directory(self.view, self.caller, &target);
        if let Some(directory) = unless_refused(directory)? {
            required_keys::check(self.view, required_keys::in_directory(self.view, directory)?, Some(key))?;
        }
        let is_chosen = state.is_key_chosen || inherited.is_some_and(|inherited| inherited != key);
        Ok(KeySelection::Key { key, file: None, is_chosen })
    }

    /// Returns the key of a file that gets its name later. Its path is resolved with the permissions of `searcher`.
    fn unnamed(&self, target: Option<&FileTarget>, searcher: AccessContext<'_>) -> Outcome<KeySelection> {
        match target {
            Some(FileTarget::Part(upload)) => self.key_of_upload(upload),
            Some(FileTarget::Path(path)) => {
                self.choose(Some(directory_policy::deepest_existing_directory(self.view, searcher, path)?))
            }
            None => self.choose(None),
        }
    }

    fn key_of_upload(&self, name: &UploadName) -> Outcome<KeySelection> {
        let (_, _, upload) = upload::find(self.view, self.caller, name)?;
        let is_chosen = upload.is_key_chosen.is_some();
        Ok(upload.cipher.map_or(KeySelection::Plaintext, |cipher| KeySelection::Key {
            key: cipher.key,
            file: None,
            is_chosen,
        }))
    }

    fn upload(&self, name: &UploadName) -> Outcome<KeySelection> {
        Ok(unless_refused(self.key_of_upload(name))?.unwrap_or(KeySelection::Unresolved))
    }

    /// The holder of a lease needs no permissions, and its file need not be in the tree.
    fn leased_file(&self, inode: InodeId) -> Outcome<KeySelection> {
        Ok(InodeLocation::find(self.view, inode)?
            .map_or(KeySelection::Unresolved, |(_, row)| KeySelection::of_row(row)))
    }

    fn handle(&self, open: &OpenHandle) -> Outcome<KeySelection> {
        if open.create.is_none() && !open.accesses_content() {
            return Ok(KeySelection::Plaintext);
        }
        let existing = existing_file(self.view, self.caller, &open.place)?;
        if let KeySelection::Key { key, .. } = existing {
            key_access::usable(self.view, self.caller, key)?;
        }
        // An existing file may be gone when the command is applied. `apply` then misses an inherited key, but not a chosen one.
        let may_create = matches!(existing, KeySelection::Unresolved) || self.name.is_some();
        if open.create.is_some() && may_create {
            self.new_file_at(&open.place, false)
        } else {
            Ok(KeySelection::Plaintext)
        }
    }

    /// Refuses a delegation whose holder would acknowledge files that it cannot store.
    fn check_delegation(&self, delegate: &Delegate) -> Outcome<()> {
        let Some((key, _)) = file_keys::nearest(self.view, delegate.directory)? else { return Ok(()) };
        let required = required_keys::in_directory(self.view, delegate.directory)?;
        let secret = required_keys::check(self.view, required, Some(key))
            .and_then(|()| key_access::usable(self.view, self.caller, key))
            .and_then(|key| key_access::active_secret(self.caller, &key));
        unless_refused(secret)?.map(drop).ok_or_else(|| delegate.not_delegable("its encryption key cannot be used"))
    }
}
