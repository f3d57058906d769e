//! `/versions/PATH`: the versions of the objects at or below a path, to download or restore them.

use std::sync::Arc;

use askama::Template;
use axum::Form;
use axum::body::Body;
use axum::extract::State;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use client::Client;
use client::objects::{ListKeys, ObjectLock, RetentionMode, VersionItem};
use futures::stream;
use serde::Deserialize;
use types::{Path, VersionId};

use super::Site;
use super::failure::PageError;
use super::page::{PageFrame, format_time, printable, render, size};
use super::path::{decode, encode, encode_query};
use super::session::WebSession;
use super::target::{PathView, RequestPath};
use super::transfer::attachment;

const PREFIX: &str = "/versions/";
const PAGE_SIZE: u32 = 200;

#[derive(Template)]
#[template(path = "versions.html")]
struct VersionsPage {
    frame: PageFrame,
    here: PathView,
    rows: Vec<VersionView>,
    next: Option<String>,
    alert: Option<String>,
}

struct VersionView {
    key: String,
    /// The percent-encoded key, for URLs and forms.
    encoded_key: String,
    id: String,
    size: String,
    modified: String,
    lock: String,
    is_latest: bool,
    is_marker: bool,
}

impl VersionView {
    fn from_item(item: &VersionItem) -> Option<Self> {
        let version = item.version?;
        Some(Self {
            key: printable(&item.key),
            encoded_key: encode_query(&item.key),
            id: version.id.label(),
            size: size(item.length.get()),
            modified: format_time(version.modified),
            lock: describe_lock(version.lock),
            is_latest: version.is_latest,
            is_marker: version.is_delete_marker,
        })
    }
}

fn describe_lock(lock: ObjectLock) -> String {
    let retention = lock.retention.map(|retention| {
        let mode = if retention.mode == RetentionMode::Compliance { "compliance" } else { "governance" };
        format!("{mode} until {}", format_time(retention.until))
    });
    let hold = (lock.legal_hold == Some(true)).then(|| "legal hold".to_owned());
    retention.into_iter().chain(hold).collect::<Vec<_>>().join(", ")
}

async fn bucket_of(client: &Client, path: &Path) -> Result<(String, Vec<u8>), PageError> {
    let missing = || {
        PageError::new(
            StatusCode::NOT_FOUND,
            format!("{} is not in a bucket with versioning", printable(&path.to_bytes())),
        )
    };
    client.objects().versioned_bucket_of(path).await?.ok_or_else(missing)
}

fn parameter<'a>(uri: &'a Uri, name: &str) -> Option<&'a str> {
    uri.query()?.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
}

fn parse_id(text: &str) -> Result<VersionId, PageError> {
    VersionId::from_label(text)
        .ok_or_else(|| PageError::new(StatusCode::BAD_REQUEST, "the id of the version is invalid"))
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: WebSession, uri: Uri) -> Response {
    render_page(&site, &session, &uri, None).await
}

async fn render_page(site: &Site, session: &WebSession, uri: &Uri, alert: Option<PageError>) -> Response {
    let listed = async {
        let RequestPath { path, after } = RequestPath::from_uri(uri, PREFIX)?;
        let client = site.client_for(session).await?;
        let (bucket, key) = bucket_of(&client, &path).await?;
        let is_directory = client.lstat(&path).await.is_ok_and(|found| found.is_directory());
        let prefix = if is_directory && !key.is_empty() { [&key[..], b"/"].concat() } else { key.clone() };
        let after_version = parameter(uri, "version").map(parse_id).transpose()?;
        let list = ListKeys { prefix, delimiter: Vec::new(), after, max: PAGE_SIZE };
        let mut page = client.objects().list_versions_with_locks(&bucket, list, after_version).await?;
        // The key of a file is also a prefix of the keys that follow it.
        if !is_directory
            && page.items.first().is_some_and(|first| first.key == key)
            && page.items.iter().any(|item| item.key != key)
        {
            page.items.retain(|item| item.key == key);
            page.more = false;
        }
        Ok::<_, PageError>((path, page))
    };
    let (path, page) = match listed.await {
        Ok(listed) => listed,
        Err(failure) => return alert.unwrap_or(failure).page(session),
    };
    let here = PathView::new(&path);
    let rows: Vec<VersionView> = page.items.iter().filter_map(VersionView::from_item).collect();
    let next = rows
        .last()
        .filter(|_| page.more)
        .map(|last| format!("{PREFIX}{}?after={}&version={}", here.encoded, last.encoded_key, last.id));
    let status = alert.as_ref().map_or(StatusCode::OK, |failure| failure.status);
    let frame = PageFrame::new(format!("Versions of {}", here.printable), "files", session);
    render(status, &VersionsPage { frame, here, rows, next, alert: alert.map(|failure| failure.message) })
}

#[derive(Deserialize)]
pub(super) struct RestoreForm {
    form_token: String,
    /// The key, percent-encoded because it may not be UTF-8.
    key: String,
    version: String,
}

pub(super) async fn restore(
    State(site): State<Arc<Site>>,
    session: WebSession,
    uri: Uri,
    Form(form): Form<RestoreForm>,
) -> Response {
    let restored = async {
        session.check(&form.form_token)?;
        let RequestPath { path, .. } = RequestPath::from_uri(&uri, PREFIX)?;
        let client = site.client_for(&session).await?;
        let (bucket, _) = bucket_of(&client, &path).await?;
        client.objects().restore_version(&bucket, &decode(&form.key), Some(parse_id(&form.version)?)).await?;
        Ok::<_, PageError>(path)
    };
    match restored.await {
        Ok(path) => Redirect::to(&format!("{PREFIX}{}", encode(&path))).into_response(),
        Err(failure) => render_page(&site, &session, &uri, Some(failure)).await,
    }
}

pub(super) async fn download(State(site): State<Arc<Site>>, session: WebSession, uri: Uri) -> Response {
    let key = decode(parameter(&uri, "key").unwrap_or_default());
    let opened = async {
        let RequestPath { path, .. } = RequestPath::from_uri(&uri, "/download-version/")?;
        let id = parse_id(parameter(&uri, "version").unwrap_or_default())?;
        let client = site.client_for(&session).await?;
        let (bucket, _) = bucket_of(&client, &path).await?;
        let found = client.objects().open_version(&bucket, &key, Some(id), false).await?;
        found.value.ok_or_else(|| {
            PageError::new(StatusCode::NOT_FOUND, "that version is a delete marker, which has no content")
        })
    };
    let reader = match opened.await {
        Ok(reader) => reader,
        Err(failure) => return failure.page(&session),
    };
    let length = reader.found().attributes.length.get();
    let chunks = stream::try_unfold(reader, |mut reader| async move {
        reader.next_chunk().await.map(|chunk| chunk.map(|chunk| (chunk, reader)))
    });
    let name = key.rsplit(|byte| *byte == b'/').find(|name| !name.is_empty()).unwrap_or(b"file");
    attachment(name, length, Body::from_stream(chunks))
}
