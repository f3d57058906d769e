//! `/groups`: lists, adds and removes groups, and sets their policies.

use std::collections::HashMap;
use std::sync::Arc;

use askama::Template;
use axum::Form;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use client::{Account, Group};
use serde::Deserialize;

use super::Site;
use super::accounts::{id, names, optional};
use super::failure::PageError;
use super::listing::{SearchQuery, SearchedList};
use super::page::{PageFrame, printable, render};
use super::session::WebSession;

/// The number of members that a row names.
const MAX_MEMBERS: usize = 8;

#[derive(Template)]
#[template(path = "groups.html")]
struct GroupsPage {
    frame: PageFrame,
    list: SearchedList<GroupRow>,
    form: GroupForm,
    alert: Option<String>,
}

struct GroupRow {
    /// The exact name, for forms.
    id: String,
    name: String,
    gid: u32,
    members: String,
    policies: String,
    source: String,
}

impl GroupRow {
    fn new(group: Group, members: &[&str]) -> Self {
        let mut shown = Vec::from_iter(members.iter().take(MAX_MEMBERS).map(|name| printable(name.as_bytes())));
        shown.extend((members.len() > MAX_MEMBERS).then(|| format!("and {} more", members.len() - MAX_MEMBERS)));
        Self {
            name: printable(group.name.as_bytes()),
            gid: group.gid,
            members: shown.join(", "),
            policies: group.policies().join(", "),
            source: group.source.to_string(),
            id: group.name,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum GroupAction {
    Add,
    Policies,
    Remove,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct GroupForm {
    form_token: String,
    action: Option<GroupAction>,
    name: String,
    gid: String,
    policies: String,
}

fn members_by_gid(accounts: &[Account]) -> HashMap<u32, Vec<&str>> {
    let mut members: HashMap<u32, Vec<&str>> = HashMap::new();
    for Account { name, user, .. } in accounts {
        for gid in user.groups.iter().filter(|gid| **gid != user.gid).chain([&user.gid]) {
            members.entry(*gid).or_default().push(name);
        }
    }
    members
}

pub(super) async fn page(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Query(query): Query<SearchQuery>,
) -> Response {
    render_page(&site, &session, query, GroupForm::default(), None).await
}

async fn render_page(
    site: &Site,
    session: &WebSession,
    query: SearchQuery,
    form: GroupForm,
    alert: Option<PageError>,
) -> Response {
    let read = async {
        let (client, _) = site.account_manager(session).await?;
        let (groups, accounts) = (client.groups().await?, client.accounts().await?);
        let members = members_by_gid(&accounts);
        let to_row = |group: Group| {
            let members = members.get(&group.gid).map_or(&[][..], Vec::as_slice);
            GroupRow::new(group, members)
        };
        Ok(query.select(groups, |group| [Some(&group.name), None], to_row))
    };
    let list = match read.await {
        Ok(list) => list,
        Err(error) => return alert.unwrap_or(error).page(session),
    };
    let status = alert.as_ref().map_or(StatusCode::OK, |error| error.status);
    render(
        status,
        &GroupsPage {
            frame: PageFrame::new("Groups", "users", session),
            list,
            form,
            alert: alert.map(|error| error.message),
        },
    )
}

pub(super) async fn change(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Form(form): Form<GroupForm>,
) -> Response {
    let operation = async {
        session.check(&form.form_token)?;
        let (_, admin) = site.account_manager(&session).await?;
        match form.action.ok_or_else(|| PageError::invalid("action", "it is missing"))? {
            GroupAction::Add => admin.add_group(form.name.trim(), optional("group ID", &form.gid, id)?, None).await?,
            GroupAction::Policies => admin.set_group_policies(&form.name, names(&form.policies)).await?,
            GroupAction::Remove => admin.remove_group(&form.name).await?,
        }
        Ok(())
    };
    match operation.await {
        Ok(()) => Redirect::to("/groups").into_response(),
        Err(error) => {
            let form = if form.action == Some(GroupAction::Add) { form } else { GroupForm::default() };
            render_page(&site, &session, SearchQuery::default(), form, Some(error)).await
        }
    }
}
