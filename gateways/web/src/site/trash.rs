//! `/trash`: lists the user's trash, restores items and empties it.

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
use super::failure::PageError;
use super::page::{PageFrame, format_time, printable, render, size};
use super::path::encode;
use super::session::WebSession;

/// The maximum number of items on the page, which shows the newest.
const MAX_ITEMS: usize = 500;

#[derive(Template)]
#[template(path = "trash.html")]
struct TrashPage {
    frame: PageFrame,
    items: Vec<TrashItemView>,
    more: bool,
    alert: Option<String>,
}

struct TrashItemView {
    number: u64,
    from: String,
    size: String,
    removed: String,
    due: String,
}

impl From<&TrashItem> for TrashItemView {
    fn from(item: &TrashItem) -> Self {
        let attributes = &item.attributes;
        Self {
            number: item.item.get(),
            from: item.from.path().map_or_else(|| item.from.to_string(), |path| printable(&path.to_bytes())),
            size: size(attributes.usage.map_or(attributes.length.get(), |usage| usage.bytes)),
            removed: format_time(item.removed),
            due: format_time(item.due),
        }
    }
}

impl Site {
    async fn list_trash(&self, session: &WebSession) -> Result<Vec<TrashItem>, PageError> {
        let client = self.client_for(session).await?;
        let (mut items, mut more) = client.trash_page(Some(session.user.uid), None).await?;
        while more {
            let (mut page, has_more) = client.trash_page(Some(session.user.uid), items.last()).await?;
            items.append(&mut page);
            more = has_more;
        }
        Ok(items)
    }
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: WebSession) -> Response {
    render_page(&site, &session, None).await
}

async fn render_page(site: &Site, session: &WebSession, alert: Option<PageError>) -> Response {
    let items = match site.list_trash(session).await {
        Ok(items) => items,
        Err(error) => return alert.unwrap_or(error).page(session),
    };
    let status = alert.as_ref().map_or(StatusCode::OK, |error| error.status);
    let page = TrashPage {
        frame: PageFrame::new("Trash", "files", session),
        items: items.iter().rev().take(MAX_ITEMS).map(TrashItemView::from).collect(),
        more: items.len() > MAX_ITEMS,
        alert: alert.map(|error| error.message),
    };
    render(status, &page)
}

/// The form that restores an item or empties the trash.
#[derive(Deserialize)]
pub(super) struct TrashForm {
    form_token: String,
    /// `restore`, or `empty` for the whole trash.
    action: String,
    item: Option<u64>,
}

pub(super) async fn control(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Form(form): Form<TrashForm>,
) -> Response {
    let outcome = async {
        session.check(&form.form_token)?;
        let client = site.client_for(&session).await?;
        let uid = session.user.uid;
        match (form.action.as_str(), form.item) {
            ("restore", Some(item)) => {
                let items = site.list_trash(&session).await?;
                client.restore_trash(uid, TrashId::new(item), None, true).await?;
                let original_path =
                    items.iter().find(|candidate| candidate.item.get() == item).and_then(|item| item.from.path());
                let original_path = original_path.map(encode);
                Ok::<_, PageError>(format!("/files/{}", original_path.unwrap_or_default()))
            }
            ("empty", None) => {
                client.empty_trash(uid, None).await?;
                Ok("/trash".to_owned())
            }
            _ => Err(PageError::new(StatusCode::BAD_REQUEST, "unknown trash action")),
        }
    };
    match outcome.await {
        Ok(location) => Redirect::to(&location).into_response(),
        Err(error) => render_page(&site, &session, Some(error)).await,
    }
}
