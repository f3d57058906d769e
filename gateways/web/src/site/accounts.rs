//! The rights of a session over users, groups and keys, and the fields that their forms share.

use axum::http::StatusCode;
use client::objects::AccessKey;
use client::{Admin, Client, KeyOwner};
use types::Timestamp;

use super::Site;
use super::credential::SessionCredential;
use super::failure::PageError;
use super::session::WebSession;

/// The credential of a session, as far as it limits new keys (invariant 8 of the site).
pub(super) struct SessionAuthority {
    pub(super) owner: KeyOwner,
    pub(super) expires: Option<Timestamp>,
}

pub(super) fn owner_of(key: &AccessKey) -> KeyOwner {
    key.name.clone().map_or_else(|| KeyOwner::Fixed(key.user.clone()), KeyOwner::Named)
}

impl Site {
    /// Returns the authority of a session that may manage keys.
    pub(super) async fn authority(&self, session: &WebSession) -> Result<SessionAuthority, PageError> {
        session.check_confirmed()?;
        let id = match &session.credential {
            SessionCredential::SignOn { user_name, .. } => {
                return Ok(SessionAuthority { owner: KeyOwner::Named(user_name.clone()), expires: None });
            }
            SessionCredential::AccessKey(id) => id,
        };
        let details = self.superuser().await?.objects().access_key_details(id).await?;
        // The namenode cannot apply this rule, because it sees only the connection of the site.
        if details.acts_for_others {
            let message = "this key acts for other users, and may not manage users or keys; sign in with another one";
            return Err(PageError::new(StatusCode::FORBIDDEN, message));
        }
        Ok(SessionAuthority { owner: owner_of(&details.key), expires: details.expires })
    }

    /// Returns the handles with which a superuser manages users and groups. The audit log names the user of the session.
    pub(super) async fn account_manager(&self, session: &WebSession) -> Result<(Client, Admin), PageError> {
        if !session.superuser {
            return Err(PageError::superusers_only());
        }
        let SessionAuthority { owner, .. } = self.authority(session).await?;
        let admin = self.superuser().await?.admin().on_behalf_of(owner.to_string());
        Ok((self.client_for(session).await?, admin))
    }
}

/// Splits a list of names at its commas.
pub(super) fn names(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Parses a field that may be left empty.
pub(super) fn optional<T, E: std::fmt::Display>(
    field: &str,
    text: &str,
    parse: impl FnOnce(&str) -> Result<T, E>,
) -> Result<Option<T>, PageError> {
    let text = Some(text.trim()).filter(|text| !text.is_empty());
    text.map(parse).transpose().map_err(|problem| PageError::invalid(field, problem))
}

/// Returns a policy as it was pasted, with the line ends of a file, or `None` if the field is empty.
pub(super) fn policy_text(field: &str) -> Option<String> {
    let text = field.trim_start_matches('\u{feff}').trim();
    (!text.is_empty()).then(|| text.replace("\r\n", "\n"))
}

/// Parses a uid or a gid.
pub(super) fn id(text: &str) -> Result<u32, &'static str> {
    text.parse().map_err(|_| "it must be a whole number below 4294967296")
}
