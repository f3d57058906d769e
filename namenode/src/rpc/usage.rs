//! Reports what buckets and directories store, and the requests of users.

use std::sync::Arc;
use std::time::{Duration, Instant};

use namespace::query::{self, DirectoryUsage};
use namespace::view::{View, ViewError};
use proto::v1;
use proto::v1::stored_usage_request::After;
use tonic::Status;
use types::InodeId;

use super::ServiceContext;
use crate::usage::{INTERVAL, RecentUser};

/// The number of directories in a reply. It fits in a message even with the longest paths.
const PAGE: usize = 500;
/// The time for which one request continues the search for quotas. It is well below the timeouts of clients and scrapers.
const SEARCH_TIME: Duration = Duration::from_secs(1);
const MAX_RECENT_USERS: usize = 1000;
const MAX_CLIENTS: usize = 5;

pub(super) async fn stored(
    service: &Arc<ServiceContext>,
    request: v1::StoredUsageRequest,
) -> Result<v1::StoredUsageReply, Status> {
    service.require_leader()?;
    let after = request.after.ok_or_else(|| Status::invalid_argument("the request selects no list"))?;
    let read = move |service: &ServiceContext| {
        let directories = match after {
            After::Bucket(name) => buckets_after(service, &name)?,
            After::Directory(inode) if search_quotas(service)? => quotas_after(service, InodeId::new(inode))?,
            After::Directory(_) => return Ok(v1::StoredUsageReply { directories: Vec::new(), is_searching: true }),
        };
        Ok(v1::StoredUsageReply { directories, is_searching: false })
    };
    service.read(read).await
}

fn search_quotas(service: &ServiceContext) -> Result<bool, ViewError> {
    service.state.quotas.search(&service.state.store, Instant::now() + SEARCH_TIME)
}

/// Returns a page of buckets, which is empty only at the end.
fn buckets_after(service: &ServiceContext, name: &str) -> Result<Vec<v1::StoredDirectory>, ViewError> {
    let guard = service.state.store.state();
    let state = &guard.snapshot();
    let mut page = Vec::new();
    for bucket in query::buckets(state, name, PAGE)? {
        if let Some(directory) = query::directory_usage(state, bucket.attributes.inode)? {
            page.push(v1::StoredDirectory { bucket: bucket.name, ..describe(state, directory)? });
        }
    }
    Ok(page)
}

/// Returns a page of the known directories with a quota, which is empty only at the end.
fn quotas_after(service: &ServiceContext, mut after: InodeId) -> Result<Vec<v1::StoredDirectory>, ViewError> {
    let guard = service.state.store.state();
    let state = &guard.snapshot();
    let mut page = Vec::new();
    while page.len() < PAGE
        && let Some(inode) = service.state.quotas.next_after(after)
    {
        after = inode;
        if let Some(directory) = query::directory_usage(state, inode)?.filter(|found| found.quota != Default::default())
        {
            page.push(describe(state, directory)?);
        }
    }
    Ok(page)
}

fn describe(state: &dyn View, directory: DirectoryUsage) -> Result<v1::StoredDirectory, ViewError> {
    let DirectoryUsage { inode, path, uid, usage, quota } = directory;
    Ok(v1::StoredDirectory {
        bucket: String::new(),
        inode: inode.get(),
        path,
        uid,
        user: name_of(state, uid)?.unwrap_or_default(),
        files: usage.files,
        directories: usage.directories,
        bytes: usage.bytes,
        raw_bytes: usage.raw_bytes,
        quota_raw_bytes: quota.raw_bytes,
        quota_inodes: quota.inodes,
    })
}

fn name_of(state: &dyn View, uid: u32) -> Result<Option<String>, ViewError> {
    let name = query::user_with_uid(state, uid)?.map(|(name, _)| name);
    Ok(name.or_else(|| (uid == fair_share::ANONYMOUS).then(|| fair_share::ANONYMOUS_NAME.to_owned())))
}

/// Refreshes the names of users in the metrics, and the gauges of buckets and quotas, which only the leader exports. It blocks.
pub(crate) fn observe(service: &ServiceContext) -> Result<(), ViewError> {
    // Without a name, the label is the uid.
    service.metrics.usage.users.update_names(|uid| name_of(&*service.state.store, *uid).ok().flatten());
    let mut buckets: Vec<v1::StoredDirectory> = Vec::new();
    let mut quotas: Vec<v1::StoredDirectory> = Vec::new();
    if service.state.raft.leadership().serving {
        while let page = buckets_after(service, buckets.last().map_or("", |last| &last.bucket))?
            && !page.is_empty()
        {
            buckets.extend(page);
        }
        search_quotas(service)?;
        while let page = quotas_after(service, InodeId::new(quotas.last().map_or(0, |last| last.inode)))?
            && !page.is_empty()
        {
            quotas.extend(page);
        }
    }
    service.metrics.stored.set(buckets, quotas);
    Ok(())
}

pub(super) async fn activity(
    service: &Arc<ServiceContext>,
    request: v1::ActivityRequest,
) -> Result<v1::ActivityReply, Status> {
    let read = move |service: &ServiceContext| {
        let usage = &service.metrics.usage;
        let now = Instant::now();
        let mut reply = v1::ActivityReply { interval_seconds: INTERVAL.as_secs() as u32, ..Default::default() };
        if request.with_recent {
            reply.recent = describe_users(service, usage.recent_users(now))?;
        }
        if request.with_totals {
            let total = |uid, name, [requests, written_bytes, ..]: [u64; 4]| v1::ActivityTotal {
                uid,
                name,
                requests,
                written_bytes,
            };
            for (uid, amounts) in usage.users.totals() {
                reply.users.push(total(uid, name_of(&*service.state.store, uid)?.unwrap_or_default(), amounts));
            }
            reply.buckets = usage.buckets.totals().into_iter().map(|(name, amounts)| total(0, name, amounts)).collect();
        }
        if request.with_history {
            reply.history = usage.history.lock().intervals(now);
        }
        Ok(reply)
    };
    service.read(read).await
}

/// Returns the users who saturate this member now.
pub(super) fn saturating_users(service: &ServiceContext) -> Result<Vec<v1::RecentUser>, ViewError> {
    let now = Instant::now();
    let mut users = service.metrics.usage.recent_users(now);
    users.retain(|user| user.is_saturating(now));
    describe_users(service, users)
}

fn describe_users(service: &ServiceContext, users: Vec<RecentUser>) -> Result<Vec<v1::RecentUser>, ViewError> {
    let state = &*service.state.store;
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let describe = |RecentUser { uid, span, sums, clients }| {
        let mut busiest = Vec::new();
        for client in clients.iter().take(MAX_CLIENTS) {
            let description = client.session.map_or(Ok(None), |session| query::client_of(state, session))?;
            let address = client.address.to_string();
            busiest.push(v1::RecentClient {
                address,
                description: description.unwrap_or_default(),
                requests: client.sums.requests,
            });
        }
        Ok(v1::RecentUser {
            uid,
            name: name_of(state, uid)?.unwrap_or_default(),
            span_micros: micros(span),
            requests: sums.requests,
            busy_micros: micros(sums.busy),
            waited_micros: micros(sums.waited),
            written_bytes: sums.written_bytes,
            client_count: clients.len() as u32,
            clients: busiest,
        })
    };
    users.into_iter().take(MAX_RECENT_USERS).map(describe).collect()
}
