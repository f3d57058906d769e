//! `/keys`: lists, creates and revokes access keys. Users manage their own, and superusers all.
//!
//! The namenode lets only a superuser store keys, so the site acts in its own name, and enforces invariants 8 and 9 here.

use std::sync::Arc;
use std::time::SystemTime;

use askama::Template;
use axum::Form;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use client::KeyOwner;
use client::objects::{AccessKeyDetails, NewAccessKey};
use s3_gateway::documents;
use serde::Deserialize;
use tracing::info;
use types::Timestamp;

use super::Site;
use super::accounts::{SessionAuthority, optional, owner_of, policy_text};
use super::credential::SessionCredential;
use super::failure::PageError;
use super::listing::{SearchQuery, SearchedList};
use super::page::{PageFrame, format_time, ok, printable, render};
use super::session::WebSession;

/// The number of keys from which a user can create no further one. The cluster limits only the keys of its named users.
const MAX_OWN_KEYS: usize = 100;

#[derive(Template)]
#[template(path = "keys.html")]
struct KeysPage {
    frame: PageFrame,
    is_superuser: bool,
    list: SearchedList<KeyRow>,
    /// The time by which new keys expire at the latest.
    latest_expiry: Option<String>,
    form: KeyForm,
    alert: Option<String>,
}

struct KeyRow {
    /// The exact id, for forms.
    id: String,
    name: String,
    owner: String,
    created: String,
    expires: String,
    traits: Vec<&'static str>,
    is_usable: bool,
}

impl KeyRow {
    fn new(details: AccessKeyDetails, session: &WebSession) -> Self {
        let AccessKeyDetails { key, expires, policy, has_key_pair, .. } = details;
        let is_current = matches!(&session.credential, SessionCredential::AccessKey(id) if *id == key.id);
        let traits =
            [("this session", is_current), ("has a policy", policy.is_some()), ("has a key pair", has_key_pair)];
        Self {
            name: printable(key.id.as_bytes()),
            owner: printable(owner_of(&key).to_string().as_bytes()),
            created: format_time(key.created),
            expires: expires.map_or_else(|| "never".to_owned(), format_time),
            traits: traits.into_iter().filter(|(_, applies)| *applies).map(|(text, _)| text).collect(),
            is_usable: !key.disabled,
            id: key.id,
        }
    }
}

/// The only response that has the secret. The site keeps no copy of it.
#[derive(Template)]
#[template(path = "new-key.html")]
struct NewKeyPage {
    frame: PageFrame,
    id: String,
    secret: String,
    owner: String,
    expires: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum KeyAction {
    Create,
    Revoke,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct KeyForm {
    form_token: String,
    action: Option<KeyAction>,
    id: String,
    user: String,
    lifetime: String,
    policy: String,
}

pub(super) async fn page(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Query(query): Query<SearchQuery>,
    Query(KeyForm { user, .. }): Query<KeyForm>,
) -> Response {
    render_page(&site, &session, query, KeyForm { user, ..KeyForm::default() }, None).await
}

async fn render_page(
    site: &Site,
    session: &WebSession,
    query: SearchQuery,
    form: KeyForm,
    alert: Option<PageError>,
) -> Response {
    let read = async {
        let authority = site.authority(session).await?;
        let keys = site.managed_keys(session, &authority).await?;
        Ok(KeysPage {
            frame: PageFrame::new("Access keys", "keys", session),
            is_superuser: session.superuser,
            list: query.select(
                keys,
                |details| [Some(&details.key.id), details.key.name.as_deref()],
                |details| KeyRow::new(details, session),
            ),
            latest_expiry: authority.expires.map(format_time),
            form,
            alert: alert.as_ref().map(|error| error.message.clone()),
        })
    };
    match read.await {
        Ok(page) => render(alert.map_or(StatusCode::OK, |error| error.status), &page),
        Err(error) => alert.unwrap_or(error).page(session),
    }
}

pub(super) async fn change(State(site): State<Arc<Site>>, session: WebSession, Form(form): Form<KeyForm>) -> Response {
    let operation = async {
        session.check(&form.form_token)?;
        let authority = site.authority(&session).await?;
        match form.action.ok_or_else(|| PageError::invalid("action", "it is missing"))? {
            KeyAction::Create => site.create_key(&session, authority, &form).await.map(|page| ok(&page)),
            KeyAction::Revoke => {
                site.revoke_key(&session, &authority, &form.id).await.map(|()| Redirect::to("/keys").into_response())
            }
        }
    };
    match operation.await {
        Ok(response) => response,
        Err(error) => render_page(&site, &session, SearchQuery::default(), form, Some(error)).await,
    }
}

impl Site {
    async fn managed_keys(
        &self,
        session: &WebSession,
        authority: &SessionAuthority,
    ) -> Result<Vec<AccessKeyDetails>, PageError> {
        let mut keys = self.superuser().await?.objects().access_keys_with_details().await?;
        keys.retain(|details| session.superuser || owner_of(&details.key) == authority.owner);
        Ok(keys)
    }

    /// Returns the owner that a form has chosen for a new key.
    async fn key_owner(
        &self,
        session: &WebSession,
        authority: &SessionAuthority,
        name: &str,
    ) -> Result<KeyOwner, PageError> {
        let named = KeyOwner::Named(name.to_owned());
        if name.is_empty() || named == authority.owner {
            if !session.superuser && self.managed_keys(session, authority).await?.len() >= MAX_OWN_KEYS {
                let message = format!("you have {MAX_OWN_KEYS} keys already; revoke one first");
                return Err(PageError::new(StatusCode::CONFLICT, message));
            }
            return Ok(authority.owner.clone());
        }
        let (client, _) = self.account_manager(session).await?;
        match client.account(name).await? {
            None => Err(PageError::invalid("user", format!("there is no user {}", printable(name.as_bytes())))),
            // In S3, uid 0 has rights that the supergroup lacks.
            Some(account) if account.user.uid == 0 && session.user.uid != 0 => {
                Err(PageError::new(StatusCode::FORBIDDEN, "only uid 0 may create a key for uid 0"))
            }
            Some(_) => Ok(named),
        }
    }

    async fn create_key(
        &self,
        session: &WebSession,
        authority: SessionAuthority,
        form: &KeyForm,
    ) -> Result<NewKeyPage, PageError> {
        let owner = self.key_owner(session, &authority, form.user.trim()).await?;
        let lifetime = optional("lifetime", &form.lifetime, types::duration::parse)?;
        if lifetime.is_some_and(|lifetime| lifetime.as_secs() == 0) {
            return Err(PageError::invalid("lifetime", "it must be at least 1s"));
        }
        let now = Timestamp::EPOCH.saturating_add(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default());
        let expires = lifetime.map(|lifetime| now.saturating_add(lifetime)).into_iter().chain(authority.expires).min();
        let policy = policy_text(&form.policy);
        policy
            .as_deref()
            .map_or(Ok(()), documents::check_policy)
            .map_err(|problem| PageError::invalid("policy", problem))?;
        let internal =
            |error: access_keys::SecretError| PageError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
        let (id, secret) = access_keys::generate().map_err(internal)?;
        let mut key = NewAccessKey::new(&id, owner.clone(), self.sealing_key.seal(&id, &secret).map_err(internal)?);
        (key.expires, key.policy) = (expires, policy);
        self.superuser().await?.objects().store_access_key(key).await?;
        let owner = printable(owner.to_string().as_bytes());
        info!(access_key = id, owner, by = %session.credential, "access key created");
        let frame = PageFrame::new("New access key", "keys", session);
        Ok(NewKeyPage { frame, id, secret: secret.to_string(), owner, expires: expires.map(format_time) })
    }

    async fn revoke_key(&self, session: &WebSession, authority: &SessionAuthority, id: &str) -> Result<(), PageError> {
        // The key of another user is reported like one that does not exist.
        if !self.managed_keys(session, authority).await?.iter().any(|details| details.key.id == id) {
            return Err(PageError::new(StatusCode::NOT_FOUND, format!("there is no key {}", printable(id.as_bytes()))));
        }
        self.superuser().await?.objects().remove_access_key(id).await?;
        info!(access_key = id, by = %session.credential, "access key revoked");
        Ok(())
    }
}
