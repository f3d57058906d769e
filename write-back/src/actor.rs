//! The identity under which an open file is read or written.

use std::sync::Arc;

use client::{Client, User};
use types::SessionId;

/// The properties of a writer that affect how its data is stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WriteOrigin {
    /// Whether the write clears setuid and setgid.
    pub clear_suid: bool,
    /// The session under which the writer holds locks. The data is stored only while that session is alive.
    pub session: Option<SessionId>,
}

impl WriteOrigin {
    /// Returns the origin of a change that depends on no lock.
    pub const fn unlocked(clear_suid: bool) -> Self {
        Self { clear_suid, session: None }
    }
}

/// The user on whose behalf an open file is accessed. The default is the client's own user.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Actor(Option<Arc<User>>);

impl Actor {
    /// Creates an actor for `user`, or for the client's own user.
    pub fn new(user: Option<User>) -> Self {
        Self(user.map(Arc::new))
    }

    /// Returns the user, unless it is the client's own.
    pub fn user(&self) -> Option<&User> {
        self.0.as_deref()
    }

    /// Returns `client` with the rights of this actor.
    pub fn client(&self, client: &Client) -> Client {
        self.user().map_or_else(|| client.clone(), |user| client.as_user(user.clone()))
    }
}
