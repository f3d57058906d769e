//! Resolves the inodes of audit entries to paths, and converts entries to and from lines of JSON.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use namespace::audit::AuditSubject;
use namespace::query;
use namespace::view::{View, ViewError};
use proto::v1;
use serde::{Deserialize, Serialize};
use tracing::warn;
use types::{Code, InodeId};

use super::AuditRecord;
use crate::state::store::StateStore;

/// Caches the paths and the names of users that one batch of entries refers to.
#[derive(Default)]
pub(super) struct NameCache {
    paths: PathCache,
    users: HashMap<u32, String>,
}

impl NameCache {
    /// Returns the name of the cluster's user with a uid, which is empty if there is none.
    pub(super) fn user(&mut self, store: &StateStore, uid: u32) -> String {
        let read = || match query::user_with_uid(store, uid) {
            Ok(user) => user.map(|(name, _)| name).unwrap_or_default(),
            Err(error) => {
                warn!(uid, %error, "cannot read the name of an audited user");
                String::new()
            }
        };
        self.users.entry(uid).or_insert_with(read).clone()
    }
}

#[derive(Default)]
struct PathCache(HashMap<InodeId, Option<Arc<[u8]>>>);

impl PathCache {
    /// Returns the current path of an inode, or `None` if it has no name.
    fn find(&mut self, store: &StateStore, inode: InodeId) -> Option<Arc<[u8]>> {
        if let Some(cached_path) = self.0.get(&inode) {
            return cached_path.clone();
        }
        let path = self.read(&store.state().snapshot(), inode).unwrap_or_else(|error| {
            warn!(%inode, %error, "cannot read the path of an audited inode");
            None
        });
        self.0.entry(inode).or_insert(path.map(Arc::from)).clone()
    }

    fn read(&self, view: &dyn View, inode: InodeId) -> Result<Option<Vec<u8>>, ViewError> {
        // An earlier entry usually names the parent, which spares the walk to the root.
        if let Some((parent, name)) = query::parent(view, inode)?
            && let Some(Some(base)) = self.0.get(&parent)
        {
            return Ok(Some(join_path(base, &name)));
        }
        query::path(view, inode)
    }
}

/// Converts an entry to its wire form, with inodes resolved to their current paths.
pub(super) fn entry(entry: &AuditRecord, store: &StateStore, names: &mut NameCache) -> v1::AuditEntry {
    let AuditRecord { at, operation, principal, by, from, session, error_code } = entry;
    let since_epoch = at.duration_since(UNIX_EPOCH).unwrap_or_default();
    let [subject, other] = operation
        .subjects
        .each_ref()
        .map(|subject| subject.as_ref().map(|subject| format_subject(subject, store, &mut names.paths)));
    v1::AuditEntry {
        time: u64::try_from(since_epoch.as_nanos()).unwrap_or(u64::MAX),
        operation: operation.name.to_owned(),
        code: error_code.map_or(0, Code::number),
        principal: principal.as_ref().map(|principal| v1::Principal {
            uid: principal.uid,
            gid: principal.gid,
            groups: principal.groups.clone(),
            ..Default::default()
        }),
        user: principal.as_ref().map(|principal| names.user(store, principal.uid)).unwrap_or_default(),
        by: by.clone(),
        from: from.address.to_string(),
        key: from.key.as_deref().unwrap_or_default().to_owned(),
        session: session.map_or(0, |session| session.get()),
        subject: subject.unwrap_or_default(),
        other: other.unwrap_or_default(),
    }
}

/// Returns the readable name of a subject: a path, an S3 URL or plain text.
fn format_subject(subject: &AuditSubject, store: &StateStore, paths: &mut PathCache) -> Vec<u8> {
    match subject {
        AuditSubject::Place(place) if place.base == InodeId::ROOT => join_path(b"", &place.path),
        AuditSubject::Place(place) => match paths.find(store, place.base) {
            Some(base) => join_path(&base, &place.path),
            None => join_path(place.base.to_string().as_bytes(), &place.path),
        },
        AuditSubject::Key { bucket, key } => [b"s3://", bucket.as_bytes(), b"/", key].concat(),
        AuditSubject::Text(text) => text.clone().into_bytes(),
    }
}

fn join_path(base: &[u8], path: &[u8]) -> Vec<u8> {
    let path = path.strip_prefix(b"/").unwrap_or(path);
    match (base, path) {
        (b"" | b"/", path) => [b"/", path].concat(),
        (base, b"") => base.to_vec(),
        (base, path) => [base, b"/", path].concat(),
    }
}

#[derive(Serialize, Deserialize)]
struct AuditLine<'a> {
    time: Cow<'a, str>,
    operation: Cow<'a, str>,
    result: Cow<'a, str>,
    uid: Option<u32>,
    gid: Option<u32>,
    #[serde(default, skip_serializing_if = "is_empty")]
    user: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "is_empty")]
    by: Cow<'a, str>,
    from: Cow<'a, str>,
    #[serde(default, skip_serializing_if = "is_empty")]
    key: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<u64>,
    #[serde(default, skip_serializing_if = "is_empty")]
    path: Cow<'a, str>,
    /// The path in hexadecimal, if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    path_hex: Option<String>,
    #[serde(default, skip_serializing_if = "is_empty")]
    to: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    to_hex: Option<String>,
}

fn is_empty(text: &str) -> bool {
    text.is_empty()
}

fn as_hex(bytes: &[u8]) -> Option<String> {
    std::str::from_utf8(bytes).is_err().then(|| hex::encode(bytes))
}

/// Appends an entry to `text` as one line. JSON escapes any line break in it (invariant 3).
pub(super) fn write(entry: &v1::AuditEntry, text: &mut Vec<u8>) {
    let time = UNIX_EPOCH + Duration::from_nanos(entry.time);
    let path = String::from_utf8_lossy(&entry.subject);
    let to = String::from_utf8_lossy(&entry.other);
    let line = AuditLine {
        time: humantime::format_rfc3339_micros(time).to_string().into(),
        operation: entry.operation.as_str().into(),
        result: Code::from_number(entry.code).map_or("ok", Code::name).into(),
        uid: entry.principal.as_ref().map(|principal| principal.uid),
        gid: entry.principal.as_ref().map(|principal| principal.gid),
        user: entry.user.as_str().into(),
        by: entry.by.as_str().into(),
        from: entry.from.as_str().into(),
        key: entry.key.as_str().into(),
        session: (entry.session != 0).then_some(entry.session),
        path,
        path_hex: as_hex(&entry.subject),
        to,
        to_hex: as_hex(&entry.other),
    };
    let json = serde_json::to_string(&line).expect("audit lines are serializable");
    text.extend_from_slice(types::printable_json(&json).as_bytes());
    text.push(b'\n');
}

/// Parses a line of the log. Returns `None` if it is truncated or has another format.
pub(super) fn read(line: &[u8]) -> Option<v1::AuditEntry> {
    let line: AuditLine<'_> = serde_json::from_slice(line).ok()?;
    let time = humantime::parse_rfc3339(&line.time).ok()?.duration_since(UNIX_EPOCH).ok()?;
    let code = match &*line.result {
        "ok" => 0,
        name => Code::ALL.iter().find(|code| code.name() == name).unwrap_or(&Code::Unknown).number(),
    };
    let bytes = |text: Cow<'_, str>, hex_digits: Option<String>| match hex_digits {
        Some(digits) => hex::decode(digits).ok(),
        None => Some(text.into_owned().into_bytes()),
    };
    Some(v1::AuditEntry {
        time: u64::try_from(time.as_nanos()).ok()?,
        operation: line.operation.into_owned(),
        code,
        principal: line.uid.zip(line.gid).map(|(uid, gid)| v1::Principal {
            uid,
            gid,
            groups: Vec::new(),
            ..Default::default()
        }),
        user: line.user.into_owned(),
        by: line.by.into_owned(),
        from: line.from.into_owned(),
        key: line.key.into_owned(),
        session: line.session.unwrap_or(0),
        subject: bytes(line.path, line.path_hex)?,
        other: bytes(line.to, line.to_hex)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_joined_with_one_slash() {
        for (base, path, expected) in [
            ("", "/a/b", "/a/b"),
            ("", "a", "/a"),
            ("", "", "/"),
            ("/d", "x", "/d/x"),
            ("/d", "", "/d"),
            ("/", "x", "/x"),
        ] {
            assert_eq!(join_path(base.as_bytes(), path.as_bytes()), expected.as_bytes(), "{base:?} and {path:?}");
        }
    }

    #[test]
    fn line_escapes_newlines_and_preserves_invalid_utf8() {
        let entry = v1::AuditEntry {
            key: "KEY".to_owned(),
            time: 1_500_000_000_000_001_000,
            operation: "Rename".to_owned(),
            code: Code::Denied.number(),
            principal: Some(v1::Principal { uid: 7, gid: 8, groups: vec![], ..Default::default() }),
            user: "ann".to_owned(),
            by: String::new(),
            from: "127.0.0.1:9".to_owned(),
            session: 3,
            subject: b"/a\n\"}{".to_vec(),
            other: b"/\xff".to_vec(),
        };
        let mut text = Vec::new();
        write(&entry, &mut text);
        let line = str::from_utf8(&text).expect("JSON is valid UTF-8");
        assert_eq!(
            line,
            "{\"time\":\"2017-07-14T02:40:00.000001Z\",\"operation\":\"Rename\",\"result\":\"Denied\",\"uid\":7,\"gid\":8,\"user\":\"ann\",\
             \"from\":\"127.0.0.1:9\",\"key\":\"KEY\",\"session\":3,\
             \"path\":\"/a\\n\\\"}{\",\"to\":\"/\u{fffd}\",\"to_hex\":\"2fff\"}\n",
            "invariant 3"
        );
        assert_eq!(read(&text), Some(entry));
        for invalid_line in [&text[..text.len() / 2], b"", b"{}", b"null", &[0xff; 9]] {
            assert_eq!(read(invalid_line), None);
        }
    }
}
