//! The credential behind a session, which each request validates again (invariant 6 of the site).

use std::fmt;
use std::time::{Duration, Instant};

use client::objects::AccessKeyDetails;
use client::{Account, Authentication, Client, Subject, User};
use types::{Code, Printable, Timestamp};

use super::Site;

/// The timeout of a lookup: longer than an election, but short enough to keep pages usable in an outage.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(2500);
/// The time after which the provider must confirm a person again. An open page never becomes idle, because it polls.
const SIGN_ON_LIFETIME: Duration = Duration::from_secs(12 * 3600);

/// The proof with which a session was opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SessionCredential {
    /// The id of an access key.
    AccessKey(String),
    /// A sign-in at a provider. It is valid while the user keeps this epoch.
    SignOn { user_name: String, subject: Subject, epoch: Timestamp, expires: Instant },
}

impl SessionCredential {
    pub(super) fn sign_on(Authentication { account, subject, .. }: &Authentication) -> Self {
        let expires = Instant::now() + SIGN_ON_LIFETIME;
        Self::SignOn { user_name: account.name.clone(), subject: subject.clone(), epoch: account.epoch(), expires }
    }

    pub(super) fn user_name(&self) -> Option<&str> {
        match self {
            Self::AccessKey(_) => None,
            Self::SignOn { user_name, .. } => Some(user_name),
        }
    }

    fn has_expired(&self) -> bool {
        matches!(self, Self::SignOn { expires, .. } if *expires <= Instant::now())
    }

    async fn current_user(&self, client: &Client) -> Result<Option<User>, client::Error> {
        match self {
            Self::AccessKey(id) => match client.objects().access_key_details(id).await {
                Ok(details) => Ok(may_sign_in(&details).then_some(details.key.user)),
                Err(error) if error.code() == Code::NotFound => Ok(None),
                Err(error) => Err(error),
            },
            Self::SignOn { user_name, epoch, .. } => {
                let account = client.account(user_name).await?;
                let is_valid =
                    |account: &Account| !account.disabled && !account.is_s3_only() && account.epoch() == *epoch;
                Ok(account.filter(is_valid).map(|account| account.user))
            }
        }
    }
}

/// Returns whether a key is enabled, and not limited to S3: the page enforces no policy.
pub(super) const fn may_sign_in(details: &AccessKeyDetails) -> bool {
    !details.key.disabled && details.policy.is_none() && !details.rights.s3_only
}

impl fmt::Display for SessionCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AccessKey(id) => f.write_str(id),
            Self::SignOn { subject, .. } => Printable::new(&subject.to_string()).fmt(f),
        }
    }
}

impl Site {
    /// Returns the user of a valid credential, and whether that is a superuser.
    pub(super) async fn look_up_credential(
        &self,
        credential: &SessionCredential,
    ) -> Result<Option<(User, bool)>, client::Error> {
        if credential.has_expired() {
            return Ok(None);
        }
        let client = self.superuser().await?.with_op_timeout(LOOKUP_TIMEOUT);
        let Some(user) = credential.current_user(&client).await? else { return Ok(None) };
        let superuser = self.is_superuser(&user).await?;
        Ok(Some((user, superuser)))
    }
}
