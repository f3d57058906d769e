//! The actions of STS. There are no roles: credentials act as the caller's own user, within their session policy.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use access_keys::is_temporary;
use client::Client;
use http::request::Parts;
use rate_limit::{Rate, RateLimiter};
use types::Timestamp;

use crate::auth::identity::{Identities, KeyIdentity};
use crate::auth::policy::{Policy, PolicyError};
use crate::auth::session::{self, unix_seconds};
use crate::auth::session_token::{Incarnation, SessionTokenClaims};
use crate::auth::sts_signature::StsSignature;
use crate::protocol::presented_token::PresentedToken;
use crate::protocol::request_details::RequestDetails;
use crate::protocol::sts::error::StsError;
use crate::protocol::sts::request::{SessionTerms, StsAction, StsParameters};
use crate::protocol::sts::response::{self, StsPrincipal};

/// An STS request whose body has been read.
pub(crate) struct StsCall<'a> {
    pub(crate) head: &'a Parts,
    pub(crate) body: &'a [u8],
    pub(crate) peer: SocketAddr,
    pub(crate) details: &'a RequestDetails,
}

/// The verified signer of a request.
struct StsSigner {
    identity: KeyIdentity,
    /// The access key, unless it is temporary.
    key: Option<Incarnation>,
}

/// Issues temporary credentials.
pub(crate) struct TokenService {
    /// A client that acts as the superuser.
    client: Client,
    identities: Identities,
    attempts: RateLimiter<IpAddr>,
    max_lifetime: Duration,
}

impl TokenService {
    pub(crate) fn new(client: Client, identities: Identities, max_lifetime: Duration) -> Self {
        Self { client, identities, attempts: RateLimiter::new(Rate::SIGN_IN), max_lifetime }
    }

    /// Runs the action of a request, and returns it with the XML elements of its result.
    pub(crate) async fn call(&self, call: &StsCall<'_>) -> Result<(StsAction, String), StsError> {
        let (action, parameters) = StsParameters::parse(call.head.uri.query(), call.body)?;
        action.name().clone_into(&mut call.details.lock().operation);
        let result = match action {
            StsAction::AssumeRole => self.assume_role(call, parameters).await,
            StsAction::AssumeRoleWithWebIdentity => self.assume_role_with_web_identity(call, parameters).await,
            StsAction::GetCallerIdentity => self.get_caller_identity(call, parameters).await,
        };
        Ok((action, result?))
    }

    async fn assume_role_with_web_identity(
        &self,
        call: &StsCall<'_>,
        mut parameters: StsParameters,
    ) -> Result<String, StsError> {
        if !self.attempts.admit(rate_limit::client_of(call.peer.ip()), Instant::now()) {
            return Err(StsError::Throttled);
        }
        let token = parameters.take_identity_token()?;
        let mut claims = self.new_claims(parameters.into_terms()?)?;
        let signed_in = self.client.authenticate(&token, None, &call.peer.to_string()).await?;
        let account = &signed_in.account;
        let subject = &signed_in.subject;
        claims.user = Some(incarnation(&account.name, account.epoch()));
        claims.subject = Some(subject.to_string());
        let credentials = self.issue(&claims, account.user.uid, call.details)?;
        Ok(credentials + &response::web_identity(&subject.provider, &subject.id, &signed_in.audience))
    }

    async fn assume_role(&self, call: &StsCall<'_>, parameters: StsParameters) -> Result<String, StsError> {
        let StsSigner { identity, key } = self.signer(call).await?;
        // The session would act as the user, without the policy of the key.
        if identity.is_restricted() {
            return Err(StsError::AccessDenied("a key with a policy cannot call AssumeRole".to_owned()));
        }
        let mut claims = SessionTokenClaims { is_assumed: true, ..self.new_claims(parameters.into_terms()?)? };
        match identity.session.as_ref().map(|session| &session.claims) {
            Some(parent) if parent.is_assumed || parent.policy.is_some() => {
                let message = "credentials that come from AssumeRole or have a session policy cannot call AssumeRole";
                return Err(StsError::AccessDenied(message.to_owned()));
            }
            Some(parent) => {
                claims.expires = claims.expires.min(parent.expires);
                claims.user.clone_from(&parent.user);
                claims.subject.clone_from(&parent.subject);
            }
            None => {
                claims.parent_key = key;
                if let Some(name) = &identity.name {
                    // With a cached epoch, credentials issued just after a logout would be invalid.
                    let user = self.identities.fetch_user(name).await?.ok_or(StsError::InvalidCredentials)?;
                    claims.user = Some(incarnation(name, user.epoch));
                }
            }
        }
        self.issue(&claims, identity.user.uid, call.details)
    }

    async fn get_caller_identity(&self, call: &StsCall<'_>, parameters: StsParameters) -> Result<String, StsError> {
        let identity = self.signer(call).await?.identity;
        parameters.finish()?;
        let session = identity.session.as_ref().map(|session| session.claims.name.as_str());
        Ok(response::caller_identity(StsPrincipal { uid: identity.user.uid, name: identity.name.as_deref(), session }))
    }

    async fn signer(&self, call: &StsCall<'_>) -> Result<StsSigner, StsError> {
        let signature = StsSignature::parse(call.head, call.body, unix_seconds())?;
        let id = &signature.access_key;
        let signer = if is_temporary(id) {
            signature.verify(&self.identities.sessions().secret(id))?;
            let token = PresentedToken::find(&call.head.headers, call.head.uri.query());
            StsSigner { identity: self.identities.find(id, token.as_ref(), call.details).await?, key: None }
        } else {
            // One lookup yields the secret and the creation time, because the key may be replaced at any moment.
            let key = self.identities.permanent_key(id).await?;
            signature.verify(&key.secret)?;
            StsSigner { identity: key.identity.clone(), key: Some(incarnation(id, key.created)) }
        };
        call.details.lock().requester = Some(signer.identity.user.uid);
        Ok(signer)
    }

    /// Validates the terms of a session, and returns claims that have no holder yet.
    fn new_claims(&self, terms: SessionTerms) -> Result<SessionTokenClaims, StsError> {
        let SessionTerms { name, duration, policy } = terms;
        if let Some(text) = &policy {
            Policy::parse_session(text).map_err(|error| match error {
                PolicyError::SessionTooLong => StsError::PolicyTooLarge(error.to_string()),
                error => StsError::MalformedPolicy(error.to_string()),
            })?;
        }
        let expires = unix_seconds() + duration.min(self.max_lifetime).as_secs();
        Ok(SessionTokenClaims { name, expires, is_assumed: false, user: None, parent_key: None, subject: None, policy })
    }

    /// Creates credentials, records them for the logs, and returns their XML elements.
    fn issue(&self, claims: &SessionTokenClaims, uid: u32, details: &RequestDetails) -> Result<String, StsError> {
        let credentials = self.identities.sessions().issue(claims)?;
        let labels = session::labels(&credentials.access_key, claims);
        tracing::info!(
            target: "s3_gateway::audit",
            requester = uid,
            user = labels.user,
            subject = labels.subject,
            session = labels.name,
            access_key = labels.access_key,
            parent_key = labels.parent_key,
            expires = claims.expires,
            has_policy = claims.policy.is_some(),
            "issued temporary credentials"
        );
        let principal = StsPrincipal { uid, name: labels.user.as_deref(), session: Some(&claims.name) };
        let elements = response::credentials(&credentials, principal);
        let mut summary = details.lock();
        summary.requester = Some(uid);
        summary.session = Some(labels);
        Ok(elements)
    }
}

fn incarnation(name: &str, since: Timestamp) -> Incarnation {
    Incarnation { name: name.to_owned(), since: since.nanos() }
}
