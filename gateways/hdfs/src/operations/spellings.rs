//! Decides whether a character in a name of a client is an [escape](super::paths), or is stored as it is.
//!
//! Gateways before 0.4.0 had no escapes, so programs may use both spellings. An entry whose stored name matches wins.

use client::{Name, Place};

use super::Call;
use super::listing::existing;
use super::paths::{self, HadoopPath};
use crate::protocol::exception::Result;

impl Call {
    pub(crate) async fn place(&self, text: &str) -> Result<Place> {
        if paths::has_escapes(text) { Ok(Place::from(&self.locate(text).await?)) } else { paths::place(text) }
    }

    /// Returns the path that a client means. Each name with an escape costs a query.
    pub(super) async fn locate(&self, text: &str) -> Result<HadoopPath> {
        // This also refuses a malformed path.
        let unescaped = HadoopPath::parse(text)?;
        if !paths::has_escapes(text) {
            return Ok(unescaped);
        }
        let names: Vec<&str> = text.split('/').filter(|name| !name.is_empty()).collect();
        let plain_names = names.iter().take_while(|name| !paths::has_escapes(name)).count();
        let mut path = HadoopPath::parse(&format!("/{}", names[..plain_names].join("/")))?;
        for name in &names[plain_names..] {
            // The whole path is valid, so only `.` is not a name.
            if let Ok(stored) = Name::new(&paths::unescape(name)) {
                path = Box::pin(self.choose_entry(&path, name, stored)).await?;
            }
        }
        Ok(path)
    }

    async fn choose_entry(&self, directory: &HadoopPath, name: &str, unescaped: Name) -> Result<HadoopPath> {
        let unescaped = directory.join(unescaped)?;
        // The escaped form of a name can be too long to be stored.
        let literal = Name::new(name.as_bytes()).ok().and_then(|name| directory.join(name).ok());
        let Some(literal) = literal.filter(|literal| *literal != unescaped) else { return Ok(unescaped) };
        // A new entry gets the name that listings then show as it was given.
        let is_literal =
            self.exists(&literal).await? || !self.state.settings().escape_names && !self.exists(&unescaped).await?;
        Ok(if is_literal { literal } else { unescaped })
    }

    async fn exists(&self, path: &HadoopPath) -> Result<bool> {
        Ok(existing(self.client().lstat(path).await)?.is_some())
    }

    /// Returns the name under which a listing shows an entry, which leads back to that entry.
    pub(super) async fn listed_name(&self, directory: &HadoopPath, stored: &Name) -> Result<Vec<u8>> {
        if !self.state.settings().escape_names {
            return Ok(stored.as_bytes().to_vec());
        }
        let escaped = paths::escape(stored.as_bytes()).into_bytes();
        let rival = stored.as_bytes().contains(&b':').then(|| Name::new(&escaped).ok()).flatten();
        Ok(match rival.and_then(|name| directory.join(name).ok()) {
            Some(rival) if self.exists(&rival).await? => paths::escape_otherwise(stored.as_bytes()).into_bytes(),
            _ => escaped,
        })
    }

    /// Returns the stored name of the last entry of a listing's page.
    pub(super) fn listing_cursor(&self, listed: &[u8]) -> Vec<u8> {
        if self.state.settings().escape_names {
            paths::unescape(&String::from_utf8_lossy(listed))
        } else {
            listed.to_vec()
        }
    }
}
