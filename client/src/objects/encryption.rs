//! The encryption keys of objects, and the record of an object with a customer key.

use proto::v1;
use types::{Code, InodeId};

use super::{Objects, display_name, key};
use crate::model::error::{Error, Fault};

/// The extended attribute that marks an object with a customer key, and the prefix of those that continue its value.
pub const CUSTOMER_KEY_MARK: &[u8] = b"user.s3.sse-c";
/// The maximum length of an extended attribute. A shorter piece ends a record.
const PIECE_LENGTH: usize = 64 << 10;
/// The cluster level from which namenodes refuse the content of marked objects.
const CUSTOMER_KEY_LEVEL: u32 = 4;

/// Returns the extended attributes that mark a new object and store the opaque record of its customer key.
pub fn customer_key_attributes(record: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
    let pieces = record.chunks(PIECE_LENGTH).chain(record.len().is_multiple_of(PIECE_LENGTH).then_some(&[][..]));
    pieces.enumerate().map(|(index, piece)| (piece_name(index), piece.to_vec())).collect()
}

fn piece_name(index: usize) -> Vec<u8> {
    match index {
        0 => CUSTOMER_KEY_MARK.to_vec(),
        _ => [CUSTOMER_KEY_MARK, format!(".{index}").as_bytes()].concat(),
    }
}

impl Objects {
    /// Returns an object API that encrypts new objects, copies and uploads with a named key.
    ///
    /// See [`Client::with_encryption_key`](crate::Client::with_encryption_key).
    pub async fn with_encryption_key(&self, name: &str) -> Result<Self, Error> {
        self.0.with_encryption_key(name).await.map(Self)
    }

    /// Returns an object API that reads the ciphertext of objects with customer keys.
    ///
    /// See [`Client::verbatim`](crate::Client::verbatim).
    #[must_use]
    pub fn verbatim(&self) -> Self {
        Self(self.0.verbatim())
    }

    /// Returns the encryption key that a new object would get, or the error with which that key would be refused.
    ///
    /// It sends no request to a cluster without keys.
    pub async fn new_object_key(&self, bucket: &str, key: &[u8]) -> Result<Option<String>, Error> {
        let object = v1::ObjectName { bucket: bucket.to_owned(), key: key::to_path(key), upload: 0 };
        let found = self.0.fetch_new_file_key(v1::intended_path::Kind::Object(object)).await;
        let name = found.map_err(|fault| Error::new("put", display_name(bucket, key), fault))?;
        Ok(name.as_deref().map(str::to_owned))
    }

    /// Fails with [`Code::NotSupported`] if the cluster would serve an object with a customer key as ordinary content.
    pub async fn check_customer_key_support(&self) -> Result<(), Error> {
        if self.0.0.metadata.has_level(CUSTOMER_KEY_LEVEL).await {
            return Ok(());
        }
        let problem = format!("they need cluster level {CUSTOMER_KEY_LEVEL}; see `ashlar admin upgrade`");
        Err(Error::new("use", "customer keys", Fault::refused(Code::NotSupported, problem)))
    }

    /// Returns the record that was stored with [`customer_key_attributes`], up to its first missing piece.
    ///
    /// # Errors
    ///
    /// Returns [`Code::SourceChanged`] if the object has been replaced or deleted.
    pub async fn customer_key_record(&self, object: InodeId) -> Result<Vec<u8>, Error> {
        let mut record = Vec::new();
        for index in 0.. {
            let piece = self.read_attribute(object, &piece_name(index)).await.or_else(|fault| match fault.code() {
                Code::NoAttribute => Ok(Vec::new()),
                Code::NotFound => Err(Fault::refused(Code::SourceChanged, "the object was replaced or deleted")),
                _ => Err(fault),
            });
            let piece = piece.map_err(|fault| Error::new("read", format!("inode {object}"), fault))?;
            record.extend_from_slice(&piece);
            if piece.len() < PIECE_LENGTH {
                break;
            }
        }
        Ok(record)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_ends_with_a_short_piece() {
        assert_eq!(customer_key_attributes(&[]), [(CUSTOMER_KEY_MARK.to_vec(), Vec::new())]);
        assert_eq!(customer_key_attributes(&vec![7; PIECE_LENGTH - 1]).len(), 1);
        for excess in [0, 1] {
            let pieces = customer_key_attributes(&vec![7; PIECE_LENGTH + excess]);
            assert_eq!(pieces[1..], [(b"user.s3.sse-c.1".to_vec(), vec![7; excess])]);
        }
    }
}
