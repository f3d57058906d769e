//! `/files/PATH` of a directory: what is in it, and the forms that add to it.

use std::collections::HashMap;

use askama::Template;
use axum::http::StatusCode;
use axum::response::Response;
use client::{Attributes, Client, Kind};
use types::{Path, count};

use super::failure::Failure;
use super::page::{Frame, mode, moment, owner, render, shown, size};
use super::path::{encode, encode_query};
use super::session::Session;
use crate::site::form_state::Forms;
use crate::site::target::{Here, Target, kind, versions_link};

#[derive(Template)]
#[template(path = "directory.html")]
struct Page {
    frame: Frame,
    here: Here,
    /// Or why it cannot be read.
    listing: Result<Listing, String>,
    /// Not the first page of names.
    later: bool,
    forms: Forms,
}

pub(super) struct Listing {
    summary: String,
    entries: Vec<Entry>,
    /// Where the next page of names is.
    next: Option<String>,
    /// The newest snapshots, if the directory allows them.
    snapshots: Option<Vec<SnapshotLink>>,
    /// The page of the versions below it, in a bucket with versioning.
    versions: Option<String>,
    is_in_snapshot: bool,
}

struct SnapshotLink {
    name: String,
    href: String,
    created: String,
}

/// The number of snapshots on the page of their directory. `.snapshot` lists all.
const NEWEST_SNAPSHOTS: usize = 5;

impl Page {
    fn is_writable(&self) -> bool {
        !self.listing.as_ref().is_ok_and(|listing| listing.is_in_snapshot)
    }
}

struct Entry {
    name: String,
    href: String,
    kind: &'static str,
    is_directory: bool,
    size: String,
    owner: String,
    mode: String,
    modified: String,
}

impl Entry {
    fn of(directory: &Path, entry: &client::Entry, users: &HashMap<u32, String>) -> Self {
        let Attributes { kind: of_kind, length, mtime, .. } = entry.attributes;
        let is_directory = of_kind == Kind::Directory;
        let href = directory.join(entry.name.clone()).map(|path| format!("/files/{}", encode(&path)));
        Self {
            name: shown(entry.name.as_bytes()),
            // A name that makes the path too long cannot be asked for.
            href: href.unwrap_or_default(),
            kind: kind(of_kind),
            is_directory,
            size: match (is_directory, entry.attributes.usage) {
                (false, _) => size(length.get()),
                (true, Some(usage)) => count(usage.entries, "entry", "entries"),
                (true, None) => String::new(),
            },
            owner: owner(&entry.attributes, users),
            mode: mode(entry.attributes.mode),
            modified: moment(mtime),
        }
    }
}

impl Listing {
    async fn read(client: &Client, target: &Target, attributes: &Attributes) -> Result<Self, Failure> {
        let Target { path, after } = target;
        let (entries, more) = client.list_page(path, after).await?;
        let users = client.user_names().await?;
        let after =
            |last: &client::Entry| format!("/files/{}?after={}", encode(path), encode_query(last.name.as_bytes()));
        let usage = attributes.usage.unwrap_or_default();
        let summary = format!(
            "{} and {} below, {}",
            count(usage.files, "file", "files"),
            count(usage.directories, "directory", "directories"),
            size(usage.bytes)
        );
        let next = entries.last().filter(|_| more).map(after);
        let is_in_snapshot = client::is_in_snapshot(attributes.inode);
        let link = |snapshot: &client::Snapshot| {
            let segment = encode_query(snapshot.name.as_bytes());
            let href = format!("/files/{}/.snapshot/{segment}", encode(path)).replacen("//", "/", 1);
            SnapshotLink { name: shown(snapshot.name.as_bytes()), href, created: moment(snapshot.created) }
        };
        // A namenode of an earlier release does not know the request.
        let allowed = if is_in_snapshot { None } else { client.snapshots(attributes.inode).await.ok().flatten() };
        let snapshots =
            allowed.map(|allowed| allowed.snapshots.iter().rev().take(NEWEST_SNAPSHOTS).map(link).collect());
        let entries = entries.iter().map(|entry| Entry::of(path, entry, &users)).collect();
        let versions = if is_in_snapshot { None } else { versions_link(client, path).await };
        Ok(Self { summary, entries, next, snapshots, versions, is_in_snapshot })
    }
}

pub(super) async fn page(
    client: &Client,
    session: &Session,
    target: &Target,
    attributes: &Attributes,
    status: StatusCode,
    forms: Forms,
) -> Response {
    let listing = Listing::read(client, target, attributes).await.map_err(|failure| failure.line);
    show(session, target, listing, status, forms)
}

/// The directory, or why it cannot be read.
pub(super) fn show(
    session: &Session,
    target: &Target,
    listing: Result<Listing, String>,
    status: StatusCode,
    forms: Forms,
) -> Response {
    let here = Here::of(&target.path);
    let frame = Frame::new(here.shown.clone(), "files", session);
    render(status, &Page { frame, here, listing, later: !target.after.is_empty(), forms })
}
