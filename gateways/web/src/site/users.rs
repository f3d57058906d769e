//! `/users`: lists and adds the users of the cluster.

use std::collections::HashMap;
use std::sync::Arc;

use askama::Template;
use axum::Form;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use client::{Account, Client, User};
use serde::Deserialize;

use super::Site;
use super::accounts::{id, optional};
use super::failure::PageError;
use super::listing::{SearchQuery, SearchedList};
use super::page::{PageFrame, printable, render};
use super::path::encode_query;
use super::session::WebSession;

#[derive(Template)]
#[template(path = "users.html")]
struct UsersPage {
    frame: PageFrame,
    list: SearchedList<UserRow>,
    form: NewUserForm,
    alert: Option<String>,
}

pub(super) struct UserRow {
    pub(super) name: String,
    pub(super) url: String,
    pub(super) uid: u32,
    /// The supplementary groups, by name if they have one.
    pub(super) groups: String,
    pub(super) policies: String,
    pub(super) source: String,
    pub(super) state: &'static str,
    pub(super) tone: &'static str,
}

impl UserRow {
    pub(super) fn new(account: &Account, group_names: &HashMap<u32, String>) -> Self {
        let name_of = |gid: &u32| group_names.get(gid).cloned().unwrap_or_else(|| gid.to_string());
        let (state, tone) = match account {
            Account { departed: true, .. } => ("departed", "warn"),
            Account { disabled: true, .. } => ("disabled", "warn"),
            _ if account.is_s3_only() => ("S3 only", "good"),
            _ => ("enabled", "good"),
        };
        Self {
            name: printable(account.name.as_bytes()),
            url: user_url(&account.name),
            uid: account.user.uid,
            groups: Vec::from_iter(account.user.groups.iter().map(name_of)).join(", "),
            policies: account.policies().join(", "),
            source: account.source.to_string(),
            state,
            tone,
        }
    }
}

pub(super) fn user_url(name: &str) -> String {
    format!("/users/{}", encode_query(name.as_bytes()))
}

pub(super) async fn group_names(client: &Client) -> Result<HashMap<u32, String>, PageError> {
    Ok(client.groups().await?.into_iter().map(|group| (group.gid, group.name)).collect())
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct NewUserForm {
    form_token: String,
    name: String,
    uid: String,
}

pub(super) async fn page(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Query(query): Query<SearchQuery>,
) -> Response {
    render_page(&site, &session, query, NewUserForm::default(), None).await
}

async fn render_page(
    site: &Site,
    session: &WebSession,
    query: SearchQuery,
    form: NewUserForm,
    alert: Option<PageError>,
) -> Response {
    let read = async {
        let (client, _) = site.account_manager(session).await?;
        let groups = group_names(&client).await?;
        let accounts = client.accounts().await?;
        Ok(query.select(accounts, |account| [Some(&account.name), None], |account| UserRow::new(&account, &groups)))
    };
    let list = match read.await {
        Ok(list) => list,
        Err(error) => return alert.unwrap_or(error).page(session),
    };
    let status = alert.as_ref().map_or(StatusCode::OK, |error| error.status);
    render(
        status,
        &UsersPage {
            frame: PageFrame::new("Users", "users", session),
            list,
            form,
            alert: alert.map(|error| error.message),
        },
    )
}

pub(super) async fn add(State(site): State<Arc<Site>>, session: WebSession, Form(form): Form<NewUserForm>) -> Response {
    let name = form.name.trim();
    let operation = async {
        session.check(&form.form_token)?;
        let (client, admin) = site.account_manager(&session).await?;
        match optional("user ID", &form.uid, id)? {
            Some(uid) => client.add_user(name, &User { uid, gid: uid, groups: Vec::new() }).await?,
            None => admin.add_user_with_new_id(name).await?,
        }
        Ok(())
    };
    match operation.await {
        Ok(()) => Redirect::to(&user_url(name)).into_response(),
        Err(error) => render_page(&site, &session, SearchQuery::default(), form, Some(error)).await,
    }
}
