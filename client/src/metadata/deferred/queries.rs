//! Answers queries from the cache.

use std::ops::Bound;

use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::reply::Result as Reply;
use types::{Code, InodeId};

use super::cache::{CacheMiss, CachedContent, DelegationCache, LocalCaller};
use super::footprint::CacheTarget;
use crate::model::error::Fault;

/// The extended attributes that any user may read. The kernel queries them before writes and permission checks.
const PUBLIC_XATTRS: [&[u8]; 3] = [b"security.capability", b"system.posix_acl_access", b"system.posix_acl_default"];

/// Answers a query about a target that the delegation of `root` covers.
pub(super) fn serve_locally(
    cache: &DelegationCache,
    (root, caller): (InodeId, LocalCaller),
    query: &Op,
    target: &CacheTarget,
) -> Result<Result<Reply, Fault>, CacheMiss> {
    let refusal = |code: Code| Ok(Err(Fault::refused(code, code)));
    let attributes = cache.lookup(root, target).or_else(|miss| {
        let child_root = cache.root_at(target).filter(|_| matches!(query, Op::Stat(_))).ok_or(miss)?;
        cache.attributes(child_root, child_root).map(Some)
    })?;
    let Some(attributes) = attributes else { return refusal(Code::NotFound) };
    let inode = InodeId::new(attributes.inode);
    let has_no_xattrs = attributes.no_xattrs && !attributes.access_acl && attributes.kind() != v1::Kind::Symlink;
    let is_readable = || caller.may(attributes, 0o400) && cache.delegations[&root].covers_key_of(attributes);
    Ok(Ok(match (query, &cache.nodes[&inode].body) {
        // A directory with a quota needs its current usage, which only a namenode has.
        (Op::Stat(_), _) if attributes.quota.is_none() => Reply::Attributes(attributes.clone()),
        (Op::Open(_), CachedContent::Inline(content)) if is_readable() => Reply::Opened(v1::Opened {
            attributes: Some(attributes.clone()),
            inline: Some(content.clone()),
            known_to: attributes.length,
            ..Default::default()
        }),
        (Op::List(list), CachedContent::Directory(directory)) => {
            let names = directory.all_names().filter(|_| list.limit > 0).ok_or(CacheMiss::Unsupported)?;
            let mut names = names.range::<[u8], _>((Bound::Excluded(&list.after[..]), Bound::Unbounded));
            let mut entries = Vec::new();
            while entries.len() < list.limit as usize
                && let Some((name, _)) = names.next()
            {
                let attributes = cache.lookup(root, &CacheTarget::Name(inode, name.clone()))?;
                entries.extend(
                    attributes.map(|attributes| v1::Entry { name: name.clone(), attributes: Some(attributes.clone()) }),
                );
            }
            Reply::Listing(v1::Listing { entries, more: names.next().is_some() })
        }
        (Op::GetXattr(get), _) if has_no_xattrs && PUBLIC_XATTRS.contains(&&get.name[..]) => {
            return refusal(Code::NoAttribute);
        }
        (Op::ListXattrs(_), _) if has_no_xattrs => Reply::XattrNames(v1::XattrNames::default()),
        _ => return Err(CacheMiss::Unsupported),
    }))
}
