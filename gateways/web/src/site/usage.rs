//! `/usage`: what buckets, directories with a quota and users store and request.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;

use askama::Template;
use axum::extract::{Query, State};
use axum::response::Response;
use client::{DirectoryUsage, UsageReport, UserActivity, UserUsage};
use types::{Path, thousands};

use super::Site;
use super::buckets::bucket_url;
use super::failure::PageError;
use super::listing::{SearchQuery, SearchedList};
use super::page::{PageFrame, ok, printable, size};
use super::path::encode;
use super::session::WebSession;

/// The percentages of a quota from which it is shown as nearly full, and as full.
const WARNING_PERCENT: u64 = 90;
const FULL_PERCENT: u64 = 100;

#[derive(Template)]
#[template(path = "usage.html")]
struct UsagePage {
    frame: PageFrame,
    list: SearchedList<DirectoryRow>,
    users: SearchedList<UserUsageRow>,
}

struct DirectoryRow {
    name: String,
    url: String,
    owner: String,
    files: String,
    size: String,
    raw_size: String,
    /// The used percentage, and its CSS class.
    quota: Option<(u64, &'static str)>,
    requests: String,
}

struct UserUsageRow {
    name: String,
    files: String,
    size: String,
    requests: String,
    written: String,
    /// The requests per second now.
    rate: String,
}

fn user_label(name: Option<&str>, uid: u32) -> String {
    name.map_or_else(|| format!("uid {uid}"), |name| printable(name.as_bytes()))
}

impl From<DirectoryUsage> for DirectoryRow {
    fn from(directory: DirectoryUsage) -> Self {
        let tone = |percent| match percent {
            FULL_PERCENT.. => "bad",
            WARNING_PERCENT.. => "warn",
            _ => "good",
        };
        let (name, url, requests) = match &directory.bucket {
            Some(bucket) => (bucket.clone(), bucket_url(bucket), thousands(directory.requested.requests)),
            None => {
                let encoded = Path::parse(&directory.path).map(|path| encode(&path)).unwrap_or_default();
                (printable(&directory.path), format!("/files/{encoded}"), String::new())
            }
        };
        Self {
            name,
            url,
            owner: user_label(directory.owner.as_deref(), directory.uid),
            files: thousands(directory.stored.files),
            size: size(directory.stored.bytes),
            raw_size: size(directory.stored.raw_bytes),
            quota: directory.quota_percent().map(|percent| (percent, tone(percent))),
            requests,
        }
    }
}

impl UserUsageRow {
    fn new(user: &UserUsage, activity: Option<&UserActivity>) -> Self {
        Self {
            name: user_label(user.name.as_deref(), user.uid),
            files: thousands(user.stored.files),
            size: size(user.stored.bytes),
            requests: thousands(user.requested.requests),
            written: size(user.requested.written_bytes),
            rate: thousands(activity.map_or(0, |activity| activity.requests.ceil() as u64)),
        }
    }
}

pub(super) async fn page(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Query(query): Query<SearchQuery>,
) -> Response {
    let read = async {
        session.check_confirmed()?;
        let admin = site.superuser().await?.admin();
        let (UsageReport { mut directories, mut users, .. }, activity) =
            tokio::try_join!(admin.usage(), admin.user_activity())?;
        // Invariant 9 of the site.
        let is_visible = |uid| session.superuser || uid == session.user.uid;
        directories.retain(|directory| is_visible(directory.uid));
        users.retain(|user| is_visible(user.uid));
        directories.sort_by_key(|directory| Reverse(directory.stored.raw_bytes));
        users.sort_by_key(|user| Reverse((user.stored.raw_bytes, user.requested.requests)));
        let activity: HashMap<u32, UserActivity> = activity.into_iter().map(|user| (user.uid, user)).collect();
        let user_row = |user: UserUsage| UserUsageRow::new(&user, activity.get(&user.uid));
        Ok::<_, PageError>(UsagePage {
            frame: PageFrame::new("Usage", "usage", &session),
            users: query.clone().select(users, |user| [user.name.as_deref(), None], user_row),
            list: query.select(
                directories,
                |directory| [str::from_utf8(&directory.path).ok(), directory.owner.as_deref()],
                DirectoryRow::from,
            ),
        })
    };
    read.await.map_or_else(|error| error.page(&session), |page| ok(&page))
}
