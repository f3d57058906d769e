//! The sign-in page, and signing in with the access key of a user.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use askama::Template;
use axum::Form;
use axum::extract::{Extension, Query, State};
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use client::User;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;
use tracing::{info, warn};
use types::Code;

use super::Site;
use super::cookie::with_cookie;
use super::credential::SessionCredential;
use super::failure::PageError;
use super::page::{PageFrame, render};
use super::path::encode_query;
use super::session::WebSession;
use crate::origin::RequestOrigin;

#[derive(Template)]
#[template(path = "sign-in.html")]
pub(super) struct SignInPage {
    frame: PageFrame,
    next: String,
    access_key: String,
    alert: Option<String>,
    /// The name of each provider, and the URL that starts a sign-in there.
    providers: Vec<(String, String)>,
}

impl SignInPage {
    /// Creates the page. With `reauthenticate`, its buttons make the providers ask for credentials again.
    pub(super) fn new(site: &Site, next: &str, alert: Option<String>, reauthenticate: bool) -> Self {
        let option = if reauthenticate { "&reauthenticate=true" } else { "" };
        let query = format!("?next={}{option}", encode_query(next.as_bytes()));
        let providers = site.providers.iter().map(|provider| (provider.name().to_owned(), provider.path() + &query));
        Self {
            frame: PageFrame::anonymous("Sign in"),
            next: next.to_owned(),
            access_key: String::new(),
            alert,
            providers: providers.collect(),
        }
    }
}

#[derive(Debug, Deserialize)]
pub(super) struct SignInQuery {
    #[serde(default)]
    next: String,
}

#[derive(Deserialize)]
pub(super) struct SignInForm {
    access_key: String,
    secret_key: String,
    #[serde(default)]
    next: String,
}

/// The reason why a sign-in failed.
#[derive(Debug)]
pub(super) enum SignInError {
    /// The key is unknown or disabled, or the secret is wrong. The caller cannot distinguish these cases.
    InvalidCredentials,
    /// The rate limit is reached; the value is the number of seconds to wait.
    RateLimited(u64),
    Failed(PageError),
}

impl SignInError {
    fn status(&self) -> StatusCode {
        match self {
            Self::InvalidCredentials => StatusCode::UNAUTHORIZED,
            Self::RateLimited(_) => StatusCode::TOO_MANY_REQUESTS,
            Self::Failed(failure) => failure.status,
        }
    }

    fn message(&self) -> String {
        match self {
            Self::InvalidCredentials => "invalid access key or secret key".to_owned(),
            Self::RateLimited(seconds) => format!("too many attempts; try again in {seconds} s"),
            Self::Failed(failure) => failure.message.clone(),
        }
    }

    pub(super) fn json(self) -> Response {
        let status = self.status();
        let message = self.message();
        self.with_retry_after(PageError::new(status, message).json())
    }

    fn with_retry_after(&self, mut response: Response) -> Response {
        if let Self::RateLimited(seconds) = self {
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(*seconds));
        }
        response
    }
}

impl Site {
    /// Verifies the secret of an access key and returns the key's user (invariant 5).
    pub(super) async fn authenticate(&self, from: SocketAddr, id: &str, secret: &str) -> Result<User, SignInError> {
        if let Err(wait) = self.attempts.begin(from.ip(), id, Instant::now()) {
            return Err(SignInError::RateLimited(wait.as_secs() + 1));
        }
        let client = self.superuser().await.map_err(|error| SignInError::Failed(error.into()))?;
        let stored_key = match client.objects().access_key_details(id).await {
            Ok(key) => Some(key),
            Err(error) if matches!(error.code(), Code::NotFound | Code::InvalidArgument) => None,
            Err(error) => return Err(SignInError::Failed(error.into())),
        };
        let expected = stored_key.as_ref().and_then(|details| match self.sealing_key.open(id, &details.key.sealed) {
            Ok(expected) => Some(expected),
            Err(error) => {
                warn!(access_key = id, %error, "cannot decrypt a secret");
                None
            }
        });
        // An unknown key goes through the same comparison.
        let expected = Sha256::digest(expected.as_ref().map_or("", |expected| expected.as_str()));
        let is_match = bool::from(expected.as_slice().ct_eq(Sha256::digest(secret).as_slice()));
        // The key of a disabled user is treated as unknown, and so is one that is limited to S3.
        match stored_key.filter(|details| is_match && !secret.is_empty() && super::credential::may_sign_in(details)) {
            Some(details) => {
                self.attempts.record_success(from.ip(), id, Instant::now());
                Ok(details.key.user)
            }
            None => {
                warn!(%from, access_key = id, "sign-in failed");
                Err(SignInError::InvalidCredentials)
            }
        }
    }

    /// Returns whether a user is root or a member of the supergroup.
    pub(super) async fn is_superuser(&self, user: &User) -> Result<bool, client::Error> {
        if user.uid == 0 {
            return Ok(true);
        }
        let supergroup = self.superuser().await?.supergroup().await?;
        Ok(supergroup.is_some_and(|group| user.gid == group || user.groups.contains(&group)))
    }
}

/// Returns `next` if it is a path on this site, and `/` otherwise.
pub(super) fn local_path(next: &str) -> &str {
    // Browsers drop tabs and line breaks from a URL, and read a backslash as a slash.
    let is_plain = next.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    let is_local = is_plain && next.starts_with('/') && !next.starts_with("//");
    if is_local { next } else { "/" }
}

pub(super) async fn page(
    State(site): State<Arc<Site>>,
    session: Option<WebSession>,
    Query(query): Query<SignInQuery>,
) -> Response {
    let next = local_path(&query.next).to_owned();
    if session.is_some() {
        return Redirect::to(&next).into_response();
    }
    render(StatusCode::OK, &SignInPage::new(&site, &next, None, false))
}

pub(super) async fn submit(
    State(site): State<Arc<Site>>,
    Extension(RequestOrigin { address: from, encrypted, .. }): Extension<RequestOrigin>,
    Form(form): Form<SignInForm>,
) -> Response {
    let SignInForm { access_key, secret_key, next } = form;
    let access_key = access_key.trim().to_owned();
    let next = local_path(&next).to_owned();
    let sign_in = async {
        let user = site.authenticate(from, &access_key, secret_key.trim()).await?;
        let superuser = site.is_superuser(&user).await.map_err(|error| SignInError::Failed(error.into()))?;
        info!(%from, access_key, uid = user.uid, "signed in");
        let credential = SessionCredential::AccessKey(access_key.clone());
        site.sessions.begin(user, credential, superuser, encrypted).map_err(SignInError::Failed)
    };
    match sign_in.await {
        Ok(cookie) => with_cookie(Redirect::to(&next).into_response(), cookie),
        Err(rejection) => {
            let alert = Some(rejection.message());
            let page = SignInPage { access_key, ..SignInPage::new(&site, &next, alert, false) };
            rejection.with_retry_after(render(rejection.status(), &page))
        }
    }
}

#[derive(Deserialize)]
pub(super) struct SignOutForm {
    form_token: String,
}

pub(super) async fn sign_out(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Extension(origin): Extension<RequestOrigin>,
    headers: HeaderMap,
    Form(form): Form<SignOutForm>,
) -> Response {
    if !session.has_form_token(&form.form_token) {
        return PageError::invalid_form_token().page(&session);
    }
    with_cookie(Redirect::to("/sign-in").into_response(), site.sessions.end(&headers, origin.encrypted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_stays_on_this_site() {
        for (next, expected) in [
            ("/files/a?b=c", "/files/a?b=c"),
            ("//evil.example/", "/"),
            ("https://evil.example/", "/"),
            ("/\\evil.example", "/"),
            ("/a\r\nset-cookie: x", "/"),
            ("/\t/evil.example", "/"),
            ("/\0", "/"),
            ("/\x7f", "/"),
            ("", "/"),
        ] {
            assert_eq!(local_path(next), expected);
        }
    }
}
