//! Authorization of keys of the form `.snapshot/NAME/KEY`. They are read-only, and the prefix cannot be used to bypass
//! a policy statement about `KEY`.

use s3s::S3Result;

use crate::auth::buckets::{Buckets, CachedBucket};
use crate::auth::policy::{Policy, PolicyDecision, PolicyRequester, RequestFacts};
use crate::protocol::failure;
use crate::protocol::key::{SNAPSHOT_PREFIX, in_snapshot};

/// Rejects a write to a snapshot before the body is read. In a bucket without snapshots, the prefix has no special
/// meaning.
pub(super) async fn check_writable(
    buckets: &Buckets,
    bucket: &CachedBucket,
    actions: &[String],
    key: &str,
) -> S3Result<()> {
    let is_write = |action: &String| action.starts_with("s3:Put") || action.starts_with("s3:Delete");
    if !key.starts_with(SNAPSHOT_PREFIX) || !actions.iter().any(is_write) {
        return Ok(());
    }
    match buckets.superuser().snapshots(bucket.inode).await {
        Ok(Some(_)) => Err(failure::read_only()),
        // This only improves the message: the namenode refuses the change itself.
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Decides a request as it was sent and, if it refers to a snapshot, again without the snapshot's prefix.
///
/// Either evaluation can deny it. Both must allow it, because an `Allow` can exclude keys by `NotResource`.
pub(super) fn decide(
    policy: &Policy,
    requester: PolicyRequester,
    actions: &[String],
    resource: &str,
    facts: &RequestFacts,
) -> PolicyDecision {
    let literal = policy.decide(requester, actions, resource, facts);
    let Some((resource, facts)) = without_snapshot(resource, facts) else { return literal };
    literal.and(policy.decide(requester, actions, &resource, &facts))
}

/// Removes the snapshot from the key, the listing prefix and the copy source. Returns `None` if none of them has one.
fn without_snapshot(resource: &str, facts: &RequestFacts) -> Option<(String, RequestFacts)> {
    let prefix = facts.query.iter().position(|(name, _)| name == "prefix");
    let prefix = prefix.and_then(|index| Some((index, in_snapshot(&facts.query[index].1)?)));
    let source = facts.headers.iter().position(|(name, _)| name == "x-amz-copy-source");
    let source = source.and_then(|index| Some((index, bare_path(&facts.headers[index].1)?)));
    let bare = bare_path(resource);
    if bare.is_none() && prefix.is_none() && source.is_none() {
        return None;
    }
    let mut facts = facts.clone();
    if let Some((index, prefix)) = prefix {
        prefix.clone_into(&mut facts.query[index].1);
    }
    if let Some((index, source)) = source {
        facts.headers[index].1 = source;
    }
    Some((bare.unwrap_or_else(|| resource.to_owned()), facts))
}

/// Turns `BUCKET/.snapshot/NAME/KEY`, with or without a leading slash, into `BUCKET/KEY`.
fn bare_path(path: &str) -> Option<String> {
    let (_, key) = path.strip_prefix('/').unwrap_or(path).split_once('/')?;
    Some([path.strip_suffix(key)?, in_snapshot(key)?].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decision(statement: &str, action: &str, resource: &str, facts: &RequestFacts) -> PolicyDecision {
        let text = format!(
            r#"{{"Version": "2012-10-17", "Statement": [{{"Principal": "*", "Action": "{action}", {statement}}}]}}"#
        );
        let policy = Policy::parse(&text, "photos", |_| None).expect("valid");
        decide(&policy, PolicyRequester::Anonymous, &[action.to_owned()], resource, facts)
    }

    #[test]
    fn snapshot_key_is_also_decided_as_bare_key() {
        let deny = r#""Effect": "Deny", "Resource": "arn:aws:s3:::photos/secret/*""#;
        let deny_snapshots = r#""Effect": "Deny", "Resource": "arn:aws:s3:::photos/.snapshot/*""#;
        let allow_others = r#""Effect": "Allow", "NotResource": "arn:aws:s3:::photos/secret/*""#;
        let allow_public = r#""Effect": "Allow", "Resource": "arn:aws:s3:::photos/public/*""#;
        for (statement, key, expected) in [
            (deny, ".snapshot/x/secret/a", PolicyDecision::Denied),
            (deny, ".snapshot/x/public/a", PolicyDecision::NoMatch),
            (deny, "a/.snapshot/x/secret/a", PolicyDecision::NoMatch),
            (deny_snapshots, ".snapshot/x/public/a", PolicyDecision::Denied),
            (allow_others, ".snapshot/x/secret/a", PolicyDecision::NoMatch),
            (allow_others, ".snapshot/x/public/a", PolicyDecision::Allowed),
            (allow_public, ".snapshot/x/public/a", PolicyDecision::NoMatch),
        ] {
            let actual = decision(statement, "s3:GetObject", &format!("photos/{key}"), &RequestFacts::default());
            assert_eq!(actual, expected, "{statement} {key}");
        }
    }

    #[test]
    fn deny_covers_prefix_and_copy_source_in_snapshot() {
        let pair = |name: &str, value: &str| vec![(name.to_owned(), value.to_owned())];
        let deny = r#""Effect": "Deny", "Resource": "arn:aws:s3:::photos", "Condition": {"StringLike": {"s3:prefix": "secret/*"}}"#;
        let facts = RequestFacts { query: pair("prefix", ".snapshot/x/secret/"), ..RequestFacts::default() };
        assert_eq!(decision(deny, "s3:ListBucket", "photos", &facts), PolicyDecision::Denied);
        let deny = r#""Effect": "Deny", "Resource": "arn:aws:s3:::photos/*",
            "Condition": {"StringLike": {"s3:x-amz-copy-source": "/other/secret/*"}}"#;
        let facts = RequestFacts {
            headers: pair("x-amz-copy-source", "/other/.snapshot/x/secret/a"),
            ..RequestFacts::default()
        };
        assert_eq!(decision(deny, "s3:PutObject", "photos/a", &facts), PolicyDecision::Denied);
    }
}
