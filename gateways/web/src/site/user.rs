//! `/users/NAME`: shows and changes one user.

use std::sync::Arc;

use askama::Template;
use axum::Form;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use client::{Account, Client, UserChange};
use serde::Deserialize;

use super::Site;
use super::accounts::names;
use super::failure::PageError;
use super::page::{PageFrame, format_time, printable, render};
use super::path::encode_query;
use super::session::WebSession;
use super::users::{UserRow, group_names, user_url};

#[derive(Template)]
#[template(path = "user.html")]
struct UserPage {
    frame: PageFrame,
    user: UserRow,
    gid: u32,
    created: String,
    is_disabled: bool,
    keys_url: String,
    /// The names of the policies that exist.
    known_policies: String,
    form: UserForm,
    alert: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum UserAction {
    Rights,
    Enable,
    Disable,
    Remove,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct UserForm {
    form_token: String,
    action: Option<UserAction>,
    groups: String,
    policies: String,
    s3_only: bool,
}

async fn find(client: &Client, name: &str) -> Result<Account, PageError> {
    let missing = || PageError::new(StatusCode::NOT_FOUND, format!("there is no user {}", printable(name.as_bytes())));
    client.account(name).await?.ok_or_else(missing)
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: WebSession, Path(name): Path<String>) -> Response {
    render_page(&site, &session, &name, None).await
}

/// Renders the page, after a rejected form with its input.
async fn render_page(
    site: &Site,
    session: &WebSession,
    name: &str,
    rejected: Option<(UserForm, PageError)>,
) -> Response {
    let (form, alert) = rejected.unzip();
    let read = async {
        let (client, _) = site.account_manager(session).await?;
        let account = find(&client, name).await?;
        let user = UserRow::new(&account, &group_names(&client).await?);
        let (groups, policies) = (user.groups.clone(), user.policies.clone());
        let stored = UserForm { groups, policies, s3_only: account.is_s3_only(), ..UserForm::default() };
        Ok(UserPage {
            frame: PageFrame::new(user.name.clone(), "users", session),
            user,
            gid: account.user.gid,
            created: format_time(account.created),
            is_disabled: account.disabled,
            keys_url: format!("/keys?search={0}&user={0}", encode_query(name.as_bytes())),
            known_policies: Vec::from_iter(client.named_policies().await?.into_iter().map(|policy| policy.name))
                .join(", "),
            form: form.filter(|form| form.action == Some(UserAction::Rights)).unwrap_or(stored),
            alert: alert.as_ref().map(|error| error.message.clone()),
        })
    };
    match read.await {
        Ok(page) => render(alert.map_or(StatusCode::OK, |error| error.status), &page),
        Err(error) => alert.unwrap_or(error).page(session),
    }
}

pub(super) async fn change(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Path(name): Path<String>,
    Form(form): Form<UserForm>,
) -> Response {
    match apply(&site, &session, &name, &form).await {
        Ok(()) if form.action == Some(UserAction::Remove) => Redirect::to("/users").into_response(),
        Ok(()) => Redirect::to(&user_url(&name)).into_response(),
        Err(error) => render_page(&site, &session, &name, Some((form, error))).await,
    }
}

async fn apply(site: &Site, session: &WebSession, name: &str, form: &UserForm) -> Result<(), PageError> {
    session.check(&form.form_token)?;
    let (client, admin) = site.account_manager(session).await?;
    let set_disabled =
        |disabled| client.change_user(name, UserChange { disabled: Some(disabled), ..UserChange::default() });
    match form.action.ok_or_else(|| PageError::invalid("action", "it is missing"))? {
        UserAction::Enable => set_disabled(false).await?,
        UserAction::Disable => set_disabled(true).await?,
        UserAction::Remove => client.remove_user(name, true).await?,
        UserAction::Rights => {
            let account = find(&client, name).await?;
            let groups = gids(&client, &form.groups).await?;
            let policies = names(&form.policies);
            // Only what has changed is sent: the groups may follow a directory, and policies need a higher cluster level.
            if policies != account.policies() || form.s3_only != account.is_s3_only() {
                admin.set_user_rights(name, Some(policies), Some(form.s3_only)).await?;
            }
            if groups != account.user.groups {
                client.change_user(name, UserChange { groups: Some(groups), ..UserChange::default() }).await?;
            }
        }
    }
    Ok(())
}

/// Resolves a list of the names or ids of groups.
async fn gids(client: &Client, text: &str) -> Result<Vec<u32>, PageError> {
    let mut gids = Vec::new();
    for name in names(text) {
        let missing = || PageError::invalid("groups", format!("there is no group {}", printable(name.as_bytes())));
        gids.push(match name.parse() {
            Ok(gid) => gid,
            Err(_) => client.group(&name).await?.ok_or_else(missing)?.gid,
        });
    }
    Ok(gids)
}
