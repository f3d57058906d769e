//! The keys of subjects, ids, logins and groups. The table in the parent module lists them.

use types::Timestamp;

use super::decode::KeyReader;
use super::{KeyRange, tagged};
use crate::model::identity::PublicKey;
use crate::model::sign_on::Subject;
use crate::model::view::ViewError;

/// The key of the counters of users and groups.
pub(crate) const ACCOUNT_COUNTERS: &[u8] = b"5n";

/// Returns the key of a subject. Zero is a safe separator, because names of providers cannot contain it.
pub(crate) fn subject(subject: &Subject) -> Vec<u8> {
    tagged(b'4', &[subject.provider.as_bytes(), &[0], subject.id.as_bytes()])
}

pub(crate) fn revocation(subject: &Subject) -> Vec<u8> {
    tagged(b'5', &[b"r", subject.provider.as_bytes(), &[0], subject.id.as_bytes()])
}

pub(crate) fn revocations() -> KeyRange {
    KeyRange::with_prefix(b"5r".to_vec())
}

/// Returns the key of a removed user. This and the next key follow those of revocations, so that one range has all three kinds.
pub(crate) fn removed_user(uid: u32, origin: Timestamp) -> Vec<u8> {
    tagged(b'5', &[b"s", &uid.to_be_bytes(), &origin.nanos().to_be_bytes()])
}

pub(crate) fn removed_group(gid: u32, selector: &str) -> Vec<u8> {
    tagged(b'5', &[b"t", &gid.to_be_bytes(), selector.as_bytes()])
}

pub(crate) fn removed_groups() -> KeyRange {
    KeyRange::with_prefix(b"5t".to_vec())
}

pub(crate) fn revocations_and_removals() -> KeyRange {
    KeyRange { from: b"5r".to_vec(), to: b"5u".to_vec() }
}

/// Returns the subject in a key built by [`revocation`].
pub(crate) fn subject_of_revocation(row_key: &[u8]) -> Result<Subject, ViewError> {
    let text = super::text_of(&row_key[1..])?;
    let (provider, id) = text.split_once('\0').ok_or_else(|| KeyReader::new(row_key).damaged())?;
    Ok(Subject { provider: provider.to_owned(), id: id.to_owned() })
}

pub(crate) fn former_name(name: &str) -> Vec<u8> {
    tagged(b'5', &[b"f", name.as_bytes()])
}

pub(crate) fn vacated_name(name: &str) -> Vec<u8> {
    tagged(b'5', &[b"v", name.as_bytes()])
}

pub(crate) fn group_claim(claim: &str) -> Vec<u8> {
    tagged(b'5', &[b"c", claim.as_bytes()])
}

pub(crate) fn pinned_entry(entry: &str) -> Vec<u8> {
    tagged(b'5', &[b"e", entry.as_bytes()])
}

pub(crate) fn pinned_id(id: u32) -> Vec<u8> {
    tagged(b'5', &[b"p", &id.to_be_bytes()])
}

/// Returns the ranges of [`gid`], [`pinned_id`], [`removed_user`], [`removed_group`] and [`uid`] for an id.
pub(crate) fn accounts_with_id(id: u32) -> [KeyRange; 5] {
    b"gpstu".map(|kind| KeyRange::with_prefix(tagged(b'5', &[&[kind], &id.to_be_bytes()])))
}

pub(crate) fn id_marks(page: u32) -> Vec<u8> {
    tagged(b'5', &[b"m", &page.to_be_bytes()])
}

pub(crate) fn uid(uid: u32) -> Vec<u8> {
    tagged(b'5', &[b"u", &uid.to_be_bytes()])
}

pub(crate) fn gid(gid: u32) -> Vec<u8> {
    tagged(b'5', &[b"g", &gid.to_be_bytes()])
}

pub(crate) fn login(key: &PublicKey) -> Vec<u8> {
    tagged(b'6', &[b"k", key.as_bytes()])
}

pub(crate) fn logins() -> KeyRange {
    KeyRange::with_prefix(b"6k".to_vec())
}

/// Returns the public key in a key built by [`login`].
pub(crate) fn login_of(row_key: &[u8]) -> Result<PublicKey, ViewError> {
    let mut reader = KeyReader::new(row_key);
    reader.take::<1>()?;
    let key = PublicKey::from_bytes(reader.take()?);
    reader.end(key)
}

pub(crate) fn login_count(user: &str) -> Vec<u8> {
    tagged(b'6', &[b"n", user.as_bytes()])
}

pub(crate) fn login_expiry(expires: Timestamp, key: &PublicKey) -> Vec<u8> {
    tagged(b'6', &[b"e", &expires.nanos().to_be_bytes(), key.as_bytes()])
}

/// Returns the range of the expiry index for the logins that have expired before `time`.
pub(crate) fn logins_expired_before(time: Timestamp) -> KeyRange {
    KeyRange { from: b"6e".to_vec(), to: tagged(b'6', &[b"e", &time.nanos().to_be_bytes()]) }
}

/// Returns the public key in a key built by [`login_expiry`].
pub(crate) fn login_of_expiry(index_key: &[u8]) -> Result<PublicKey, ViewError> {
    let mut reader = KeyReader::new(index_key);
    reader.take::<9>()?;
    let key = PublicKey::from_bytes(reader.take()?);
    reader.end(key)
}

pub(crate) fn group(name: &str) -> Vec<u8> {
    tagged(b'7', &[name.as_bytes()])
}

pub(crate) fn groups() -> KeyRange {
    KeyRange::with_prefix(vec![b'7'])
}

pub(crate) fn named_policy(name: &str) -> Vec<u8> {
    tagged(b'5', &[b"o", name.as_bytes()])
}

pub(crate) fn named_policies() -> KeyRange {
    KeyRange::with_prefix(b"5o".to_vec())
}

pub(crate) fn group_rights(gid: u32) -> Vec<u8> {
    tagged(b'5', &[b"b", &gid.to_be_bytes()])
}

pub(crate) fn all_group_rights() -> KeyRange {
    KeyRange::with_prefix(b"5b".to_vec())
}

/// The account to which a policy is attached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PolicyHolder {
    User(u32),
    Group(u32),
}

/// Returns the key of an attachment. Zero is a safe separator, because names of policies cannot contain it.
pub(crate) fn attachment(policy: &str, holder: PolicyHolder) -> Vec<u8> {
    let (kind, id) = match holder {
        PolicyHolder::User(uid) => (b'u', uid),
        PolicyHolder::Group(gid) => (b'g', gid),
    };
    tagged(b'5', &[b"a", policy.as_bytes(), &[0, kind], &id.to_be_bytes()])
}

pub(crate) fn attachments(policy: &str) -> KeyRange {
    KeyRange::with_prefix(tagged(b'5', &[b"a", policy.as_bytes(), &[0]]))
}

/// Returns the account in a key built by [`attachment`].
pub(crate) fn holder_of_attachment(index_key: &[u8]) -> Result<PolicyHolder, ViewError> {
    match index_key.last_chunk::<5>() {
        Some([b'u', id @ ..]) => Ok(PolicyHolder::User(u32::from_be_bytes(*id))),
        Some([b'g', id @ ..]) => Ok(PolicyHolder::Group(u32::from_be_bytes(*id))),
        _ => Err(KeyReader::new(index_key).damaged()),
    }
}
