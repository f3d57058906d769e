//! Parses the error messages of versions up to 0.3.0, which sent no structured fields.
//!
//! This is the only code that interprets a message. Its texts come from the releases, so a new reason needs no entry
//! here.

use types::{Code, ErrorClass, Reason, RejectedPlace, Rejection};

use crate::v1;

/// The suffixes of the released messages, with `#` for a number. Only the suffix is reliable, because arbitrary file
/// names precede it.
const ENDINGS: &[(Reason, &str)] = &[
    (Reason::SafeMode, "an operator ends it with ashlar admin safemode leave"),
    (Reason::NotOwner, "is neither its owner nor the superuser"),
    (Reason::NotSuperuser, "only the superuser does this, and not uid #"),
    (Reason::NotSuperuser, "only the superuser can do this, not uid #"),
    (Reason::NotSuperuser, "only its owner to a group of its own; uid # may not"),
    (Reason::NotSuperuser, "can change the group only to one of its own groups"),
    (Reason::StickyDirectory, "owns neither of them"),
    (Reason::StickyDirectory, "owns neither the entry nor the directory"),
    (Reason::SnapshotsNotAllowed, "the superuser can allow them with `ashlar fs snapshot allow`"),
    (Reason::SnapshotLimit, "raise the limit with `ashlar fs snapshot allow`"),
    (Reason::HasSnapshots, "delete them with `ashlar fs snapshot rm`"),
    (Reason::ImmutableVersion, "replace or delete it through S#"),
    (Reason::ImmutableVersion, "delete them through S#"),
    (Reason::ImmutableVersion, "delete the bucket through S#"),
    (Reason::ImmutableVersion, "has versioning; use that bucket"),
    (Reason::ObjectLocked, "is under legal hold"),
    (Reason::ObjectLocked, "is protected by object lock until #-#-#T#:#:#Z"),
    (Reason::SpaceQuota, "replicas would be below it, and # are allowed; remove some, or have the quota raised"),
    (Reason::SpaceQuota, "replicas would be used, and the limit is #; remove some, or raise the quota"),
    (Reason::InodeQuota, "directories would be below it, and # are allowed; remove some, or have the quota raised"),
    (Reason::InodeQuota, "directories would be used, and the limit is #; remove some, or raise the quota"),
];

/// Decodes an error without parts. The result is displayed as the original message.
pub(crate) fn rejection(error: &v1::Error) -> Rejection {
    let code = error.typed_code();
    if error.message.is_empty() {
        return Rejection::new(code, code);
    }
    let (place, rest) = split_place(&error.message);
    let (problem, remedy) = rest.rsplit_once("; ").map_or((rest, None), |(problem, remedy)| (problem, Some(remedy)));
    Rejection {
        class: ErrorClass::new(code, reason(code, error)),
        place,
        problem: problem.to_owned(),
        remedy: remedy.map(str::to_owned),
    }
}

fn reason(code: Code, error: &v1::Error) -> Option<Reason> {
    if !error.known_classes.is_empty() {
        return Some(Reason::UnknownClass);
    }
    let mut candidates = ENDINGS.iter().filter(|(reason, _)| reason.code() == code);
    candidates.find(|(_, ending)| ends_with(&error.message, ending)).map(|(reason, _)| *reason)
}

fn ends_with(message: &str, pattern: &str) -> bool {
    let strip = |rest, piece| {
        Some(str::strip_suffix(rest, piece)?.trim_end_matches(|character: char| character.is_ascii_digit()))
    };
    pattern.rsplit('#').try_fold(message, strip).is_some()
}

/// Splits off a leading path or inode. A path that contains spaces is cut at the first space.
fn split_place(message: &str) -> (Option<RejectedPlace>, &str) {
    match message.split_once(' ') {
        Some((word, rest)) if word.starts_with('/') || word.starts_with("ino_") => {
            let label = word.strip_suffix(':');
            (Some(RejectedPlace { name: label.unwrap_or(word).to_owned(), is_subject: label.is_none() }), rest)
        }
        _ => (None, message),
    }
}

impl v1::Job {
    /// Returns the note if it names a condition of the cluster that stops the job.
    pub fn blocker(&self) -> Option<&str> {
        self.blocked.unwrap_or_else(|| self.note.starts_with("waits ")).then_some(&self.note)
    }
}

impl v1::ServerReport {
    /// Returns the remedy for the problem of a gateway.
    pub fn gateway_remedy(&self) -> &str {
        match &self.remedy {
            Some(remedy) => remedy,
            None if self.server.starts_with("the HDFS gateway") => {
                "start the peer with the hdfs.key of the others, or remove it from `peers` in [hdfs]"
            }
            None => "copy secrets.key from a namenode or another gateway, and restart it",
        }
    }
}

#[cfg(test)]
mod tests;
