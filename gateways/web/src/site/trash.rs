//! `/trash`: what the user has removed, to have it back or to remove it for good.

use std::sync::Arc;

use askama::Template;
use axum::Form;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use client::TrashItem;
use serde::Deserialize;
use types::TrashId;

use super::Site;
use super::failure::Failure;
use super::page::{Frame, moment, render, shown, size};
use super::path::encode;
use super::session::Session;

/// Items on the page, the newest first.
const SHOWN: usize = 500;

#[derive(Template)]
#[template(path = "trash.html")]
struct Page {
    frame: Frame,
    items: Vec<Item>,
    more: bool,
    complaint: Option<String>,
}

struct Item {
    number: u64,
    from: String,
    size: String,
    removed: String,
    due: String,
}

impl From<&TrashItem> for Item {
    fn from(item: &TrashItem) -> Self {
        let attributes = &item.attributes;
        Self {
            number: item.item.get(),
            from: item.from.path().map_or_else(|| item.from.to_string(), |path| shown(&path.to_bytes())),
            size: size(attributes.usage.map_or(attributes.length.get(), |usage| usage.bytes)),
            removed: moment(item.removed),
            due: moment(item.due),
        }
    }
}

impl Site {
    async fn trash_of(&self, session: &Session) -> Result<Vec<TrashItem>, Failure> {
        let client = self.client_of(session).await?;
        let (mut items, mut more) = client.trash_page(Some(session.user.uid), None).await?;
        while more {
            let (mut page, follow) = client.trash_page(Some(session.user.uid), items.last()).await?;
            items.append(&mut page);
            more = follow;
        }
        Ok(items)
    }
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: Session) -> Response {
    show(&site, &session, None).await
}

async fn show(site: &Site, session: &Session, complaint: Option<Failure>) -> Response {
    let items = match site.trash_of(session).await {
        Ok(items) => items,
        Err(failure) => return complaint.unwrap_or(failure).page(session),
    };
    let status = complaint.as_ref().map_or(StatusCode::OK, |failure| failure.status);
    let page = Page {
        frame: Frame::new("Trash", "files", session),
        items: items.iter().rev().take(SHOWN).map(Item::from).collect(),
        more: items.len() > SHOWN,
        complaint: complaint.map(|failure| failure.line),
    };
    render(status, &page)
}

/// What somebody asks of an item, or of all.
#[derive(Deserialize)]
pub(super) struct Order {
    form_token: String,
    /// `restore`, or `empty` for the whole trash.
    action: String,
    item: Option<u64>,
}

pub(super) async fn control(State(site): State<Arc<Site>>, session: Session, Form(order): Form<Order>) -> Response {
    let done = async {
        session.check(&order.form_token)?;
        let client = site.client_of(&session).await?;
        let uid = session.user.uid;
        match (order.action.as_str(), order.item) {
            ("restore", Some(item)) => {
                let items = site.trash_of(&session).await?;
                client.restore_trash(uid, TrashId::new(item), None, true).await?;
                let from = items.iter().find(|known| known.item.get() == item).and_then(|item| item.from.path());
                let from = from.map(encode);
                Ok::<_, Failure>(format!("/files/{}", from.unwrap_or_default()))
            }
            ("empty", None) => {
                client.empty_trash(uid, None).await?;
                Ok("/trash".to_owned())
            }
            _ => Err(Failure::new(StatusCode::BAD_REQUEST, "unknown trash action")),
        }
    };
    match done.await {
        Ok(next) => Redirect::to(&next).into_response(),
        Err(failure) => show(&site, &session, Some(failure)).await,
    }
}
