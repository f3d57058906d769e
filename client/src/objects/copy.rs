//! Copies of objects. They share the content of their source, or transfer it if the encryption keys differ.

use proto::v1;
use proto::v1::op::Kind as Op;
use types::{Code, Reason, VersionId};

use super::encryption::customer_key_attributes;
use super::{
    Condition, Found, MAX_ATTEMPTS, ObjectLock, ObjectReader, ObjectWriter, Objects, Properties, PutOptions,
    RenameConditions, Source, Stored, TAGS, Versioned, display_name, versions, writer,
};
use crate::boxed;
use crate::model::attributes::{Attributes, Durability};
use crate::model::error::{Error, Fault};
use crate::model::options::{AttrChange, CreateOptions};
use crate::model::wire;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CopyPurpose {
    /// The copy is a new object of the caller.
    Copy,
    /// The copy replaces its source, and gets its owner and permissions.
    Move,
}

impl Objects {
    /// Atomically stores a copy of an object that shares the blocks of the source.
    ///
    /// The metadata of the source is not copied, except for its part list. If the copy gets another encryption key,
    /// the content passes through this client, and the copy has no part list.
    ///
    /// # Errors
    ///
    /// Returns [`Code::SourceChanged`] if the source no longer matches `from`, and otherwise the same errors as
    /// [`Self::put`].
    pub async fn copy(&self, from: &Source, bucket: &str, key: &[u8], options: PutOptions) -> Result<Stored, Error> {
        self.copy_version(from, (bucket, key), options, ObjectLock::default()).await.map(|stored| stored.value)
    }

    /// Copies an object like [`Self::copy`], with a lock, and returns the new version. The source may be a noncurrent version.
    pub async fn copy_version(
        &self,
        from: &Source,
        to: (&str, &[u8]),
        options: PutOptions,
        lock: ObjectLock,
    ) -> Result<Versioned<Stored>, Error> {
        match self.share(from, to, options.clone(), lock).await {
            Err(error) if error.reason() == Some(Reason::KeyMismatch) => {
                self.transfer(self.open_source(from).await?, to, options, lock, CopyPurpose::Copy).await
            }
            stored => stored,
        }
    }

    /// Atomically stores a copy of an object together with its etag, properties and tags.
    ///
    /// The etag and the checksum are not copied if another interface has changed the content of the source, or if the
    /// copy gets another encryption key. The copy of an object with a customer key needs the same customer key.
    pub async fn duplicate(
        &self,
        from: (&str, &[u8]),
        to: (&str, &[u8]),
        condition: Option<Condition>,
    ) -> Result<Stored, Error> {
        let conditions = RenameConditions { from: None, to: condition };
        self.duplicate_current(from, to, &conditions, CopyPurpose::Copy).await.map(|(_, stored)| stored)
    }

    /// Moves an object to another encryption key: copies it, and then deletes the source unless it has been replaced.
    pub(super) async fn move_by_copy(
        &self,
        bucket: &str,
        from: &[u8],
        to: &[u8],
        conditions: &RenameConditions,
    ) -> Result<(), Error> {
        let (etag, _) = self.duplicate_current((bucket, from), (bucket, to), conditions, CopyPurpose::Move).await?;
        match self.delete(bucket, from, Some(Condition::Matches(vec![etag]))).await {
            Err(error) if matches!(error.code(), Code::PreconditionFailed | Code::NotFound) => Ok(()),
            deleted => deleted,
        }
    }

    /// Returns the etag of the object that was copied, and the copy.
    #[boxed(Sync)]
    pub(super) async fn duplicate_current(
        &self,
        from: (&str, &[u8]),
        to: (&str, &[u8]),
        conditions: &RenameConditions,
        purpose: CopyPurpose,
    ) -> Result<(String, Stored), Error> {
        let mut attempts = 0;
        loop {
            let found = self.look_up(from.0, from.1, false).await?;
            let etag = found.value.etag.clone();
            if conditions.from.as_ref().is_some_and(|condition| !condition.accepts(&etag)) {
                let fault = Fault::refused(Code::PreconditionFailed, Code::PreconditionFailed);
                return Err(Error::new("rename", display_name(from.0, from.1), fault));
            }
            match self.duplicate_found(found, from, to, conditions.to.clone(), purpose).await {
                Err(error) if error.code() == Code::SourceChanged && attempts < MAX_ATTEMPTS => attempts += 1,
                stored => return Ok((etag, stored?.value)),
            }
        }
    }

    pub(super) async fn duplicate_found(
        &self,
        Versioned { value: found, has_customer_key, .. }: Versioned<Found>,
        (bucket, key): (&str, &[u8]),
        to: (&str, &[u8]),
        condition: Option<Condition>,
        purpose: CopyPurpose,
    ) -> Result<Versioned<Stored>, Error> {
        let inode = found.attributes.inode;
        let source = Source { bucket: bucket.to_owned(), key: key.to_vec(), inode, etag: found.etag.clone() };
        let mut attributes = if found.tags.is_empty() { Vec::new() } else { vec![(TAGS.to_vec(), found.tags)] };
        let mut reader = self.clone();
        if has_customer_key {
            attributes.extend(customer_key_attributes(&self.customer_key_record(inode).await?));
            reader = self.verbatim();
        }
        let properties = Properties { checksum: None, ..Properties::decode(&found.properties) }.encode();
        let without_digests = PutOptions { etag: None, properties, attributes, condition };
        let options = match found.as_given {
            true => PutOptions { etag: Some(found.etag), properties: found.properties, ..without_digests.clone() },
            false => without_digests.clone(),
        };
        // A shared copy would belong to the caller.
        if purpose == CopyPurpose::Copy {
            match reader.share(&source, to, options, ObjectLock::default()).await {
                Err(error) if error.reason() == Some(Reason::KeyMismatch) => {}
                stored => return stored,
            }
        }
        // Etags are not encrypted, and an MD5 would reveal guessable content.
        self.transfer(reader.open_source(&source).await?, to, without_digests, ObjectLock::default(), purpose).await
    }

    async fn share(
        &self,
        from: &Source,
        (bucket, key): (&str, &[u8]),
        options: PutOptions,
        lock: ObjectLock,
    ) -> Result<Versioned<Stored>, Error> {
        let ownership = Some(wire::ownership(&self.0.0.config.user, writer::FILE_MODE, None, None));
        let storage_class = self.0.wire_class();
        let layout = Some(v1::Layout { storage_class, encryption_key: self.0.wire_key(), ..v1::Layout::default() });
        let copy = v1::CopyOf { source: Some(from.wire()), ownership, layout };
        let publish = writer::publish(bucket, key, Some(v1::publish::Content::Copied(copy)), options);
        let op = Op::Publish(v1::Publish { lock: versions::wire_lock(lock), ..publish });
        let stored = writer::send_store(&self.0, op, lock).await;
        stored.map_err(|fault| Error::new("copy to", display_name(bucket, key), fault))
    }

    async fn transfer(
        &self,
        mut source: ObjectReader,
        (bucket, key): (&str, &[u8]),
        options: PutOptions,
        lock: ObjectLock,
        purpose: CopyPurpose,
    ) -> Result<Versioned<Stored>, Error> {
        let original = source.found().attributes.clone();
        let size_hint = Some(original.length.get());
        let mut writer = match purpose {
            CopyPurpose::Copy => self.writer(bucket, key, size_hint).await?,
            CopyPurpose::Move => {
                self.check_keeps_owner(&original, || display_name(bucket, key)).await?;
                let (uid, gid) = (Some(original.uid), Some(original.gid));
                // The source is removed next.
                let durability = Some(Durability::Close);
                let private =
                    CreateOptions { mode: 0o600, uid, gid, size_hint, durability, ..CreateOptions::default() };
                ObjectWriter::create(self.0.clone(), bucket, key, private).await?
            }
        };
        while let Some(chunk) = source.next_chunk().await? {
            writer.write(chunk).await?;
        }
        let stored = writer.finish_version(options, lock).await?;
        if purpose == CopyPurpose::Move {
            let mut copy = stored.value.attributes.clone();
            // A setgid directory has given the copy its own group.
            if copy.gid != original.gid {
                copy = self
                    .0
                    .set_attr(copy.inode, AttrChange { gid: Some(original.gid), ..AttrChange::default() })
                    .await?;
            }
            self.0.copy_attributes(&original, &copy).await?;
        }
        Ok(stored)
    }

    /// Refuses to move a file whose copy would belong to another user or group.
    async fn check_keeps_owner(&self, original: &Attributes, name: impl FnOnce() -> String) -> Result<(), Error> {
        let is_own = self.0.acting_user().uid == original.uid && self.0.is_member(original.gid);
        if is_own || self.0.is_superuser().await? {
            return Ok(());
        }
        let problem = "a move to another encryption key copies the object, and only its owner or the superuser keeps its owner and group";
        Err(Error::new("rename to", name(), Fault::refused(Reason::KeyDenied, problem)))
    }

    /// Opens the source of a copy, which may be a noncurrent version.
    ///
    /// # Errors
    ///
    /// Returns [`Code::SourceChanged`] if it has changed or no longer exists.
    pub(super) async fn open_source(&self, source: &Source) -> Result<ObjectReader, Error> {
        if let Some(reader) = self.open_if_same(source, None).await? {
            return Ok(reader);
        }
        let version = match self.0.status(source.inode).await {
            Err(error) if error.code() == Code::NotFound => None,
            status => status?.object.version,
        };
        let reader = match version {
            Some(version) => self.open_if_same(source, Some(version.id)).await?,
            None => None,
        };
        reader.ok_or_else(|| {
            let fault = Fault::refused(Code::SourceChanged, Code::SourceChanged);
            Error::new("copy", display_name(&source.bucket, &source.key), fault)
        })
    }

    async fn open_if_same(&self, source: &Source, version: Option<VersionId>) -> Result<Option<ObjectReader>, Error> {
        let reader = match self.open_version(&source.bucket, &source.key, version, false).await {
            Err(error) if error.code() == Code::NotFound => None,
            opened => opened?.value,
        };
        Ok(reader
            .filter(|reader| reader.found().attributes.inode == source.inode && reader.found().etag == source.etag))
    }
}
