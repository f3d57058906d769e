//! Who is signed in. Sessions live in this process: whoever goes to another namenode signs in there.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{FromRequestParts, OptionalFromRequestParts};
use axum::http::header::{COOKIE, REFERER, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use client::User;
use nonpoison::{Mutex, MutexGuard};
use subtle::ConstantTimeEq as _;
use types::Code;

use super::Site;
use super::failure::Failure;
use super::path::encode_query;
use crate::origin::Origin;

const COOKIE_NAME: &str = "ashlar_session";
/// With TLS. Browsers take a cookie with this prefix from this very host only: no other one of the domain can set it.
const ENCRYPTED_COOKIE_NAME: &str = "__Host-ashlar_session";
/// Sessions at a time; the one that was silent for longest goes first.
const MANY: usize = 1000;
/// Bytes of a token.
const TOKEN: usize = 32;
/// Longer than an election, and short enough for an operator who looks at an outage.
const CONFIRMATION: Duration = Duration::from_millis(2500);

/// One browser of a user.
#[derive(Clone)]
pub(crate) struct Session {
    pub(crate) user: User,
    pub(crate) access_key: String,
    /// To be found in every request that changes something.
    pub(crate) form_token: String,
    /// Whether it may do what root may.
    pub(crate) superuser: bool,
    /// Why the key could not be looked up for this request, if so.
    unconfirmed: Option<String>,
    used: Instant,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session")
            .field("user", &self.user)
            .field("access_key", &self.access_key)
            .finish_non_exhaustive()
    }
}

impl Session {
    /// Of one request that carries its key: nothing is changed by it.
    pub(super) fn of_request(user: User, access_key: String, superuser: bool) -> Self {
        Self { user, access_key, form_token: String::new(), superuser, unconfirmed: None, used: Instant::now() }
    }

    /// Refuses a form that was not made for this session (invariant 3 of the site).
    pub(super) fn check(&self, form_token: &str) -> Result<(), Failure> {
        if self.vouches_for(form_token) { Ok(()) } else { Err(Failure::forged()) }
    }

    /// Refuses unless the key was found valid for this request (invariant 6 of the site).
    pub(super) fn check_confirmed(&self) -> Result<(), Failure> {
        self.unconfirmed.clone().map_or(Ok(()), |reason| Err(Failure::new(StatusCode::SERVICE_UNAVAILABLE, reason)))
    }

    pub(crate) fn vouches_for(&self, form_token: &str) -> bool {
        !self.form_token.is_empty() && bool::from(self.form_token.as_bytes().ct_eq(form_token.as_bytes()))
    }
}

pub(super) struct Sessions {
    timeout: Duration,
    open: Mutex<HashMap<String, Session>>,
}

impl Sessions {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { timeout, open: Mutex::default() }
    }

    fn open(&self) -> MutexGuard<'_, HashMap<String, Session>> {
        self.open.lock()
    }

    /// Opens a session: its cookie.
    pub(super) fn begin(
        &self,
        user: User,
        access_key: String,
        superuser: bool,
        encrypted: bool,
    ) -> Result<HeaderValue, getrandom::Error> {
        let token = draw()?;
        let form_token = draw()?;
        let now = Instant::now();
        let mut open = self.open();
        open.retain(|_, session| now - session.used < self.timeout);
        if open.len() >= MANY
            && let Some(oldest) = open.iter().min_by_key(|(_, session)| session.used).map(|(token, _)| token.clone())
        {
            open.remove(&oldest);
        }
        open.insert(token.clone(), Session { user, access_key, form_token, superuser, unconfirmed: None, used: now });
        Ok(cookie(&token, encrypted, ""))
    }

    /// The session of a request. It lives on from now.
    pub(super) fn find(&self, headers: &HeaderMap, encrypted: bool) -> Option<Session> {
        let token = token(headers, encrypted)?;
        let mut open = self.open();
        // Tokens are drawn from 256 bits: how long the map takes says nothing of use.
        let session = open.get_mut(&token).filter(|session| session.used.elapsed() < self.timeout)?;
        session.used = Instant::now();
        Some(session.clone())
    }

    /// Ends the session of a request: a cookie that takes its place.
    pub(super) fn end(&self, headers: &HeaderMap, encrypted: bool) -> HeaderValue {
        if let Some(token) = token(headers, encrypted) {
            self.open().remove(&token);
        }
        cookie("", encrypted, "; Max-Age=0")
    }
}

impl Site {
    /// Returns the session of a request, with the present rights of its key. Ends it if the key is gone or its user is disabled.
    pub(super) async fn session_of(&self, parts: &Parts) -> Option<Session> {
        let encrypted = parts.extensions.get::<Origin>()?.encrypted;
        let session = self.sessions.find(&parts.headers, encrypted)?;
        match self.rights_of(&session.access_key).await {
            Ok(Some((user, superuser))) => Some(Session { user, superuser, ..session }),
            Ok(None) => {
                self.sessions.end(&parts.headers, encrypted);
                None
            }
            Err(error) => Some(Session { unconfirmed: Some(error.to_string()), ..session }),
        }
    }

    /// Returns the user of a valid key, and whether that is a superuser.
    async fn rights_of(&self, id: &str) -> Result<Option<(User, bool)>, client::Error> {
        match self.superuser().await?.with_op_timeout(CONFIRMATION).objects().access_key(id).await {
            Ok(key) if key.disabled => Ok(None),
            Ok(key) => Ok(Some((key.user.clone(), self.is_superuser(&key.user).await?))),
            Err(error) if error.code() == Code::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn name(encrypted: bool) -> &'static str {
    if encrypted { ENCRYPTED_COOKIE_NAME } else { COOKIE_NAME }
}

fn cookie(token: &str, encrypted: bool, rest: &str) -> HeaderValue {
    let secure = if encrypted { "; Secure" } else { "" };
    let text = format!("{}={token}; Path=/; SameSite=Strict; HttpOnly{secure}{rest}", name(encrypted));
    HeaderValue::from_str(&text).expect("hexadecimal digits are legal in a header")
}

fn token(headers: &HeaderMap, encrypted: bool) -> Option<String> {
    let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut pairs = cookies.flat_map(|text| text.split(';')).filter_map(|pair| pair.trim().split_once('='));
    let (_, token) = pairs.find(|(found, _)| *found == name(encrypted))?;
    (token.len() == 2 * TOKEN).then(|| token.to_owned())
}

fn draw() -> Result<String, getrandom::Error> {
    let mut bytes = [0; TOKEN];
    getrandom::fill(&mut bytes)?;
    Ok(hex::encode(bytes))
}

/// Whoever has no session is sent to sign in, and back.
impl FromRequestParts<Arc<Site>> for Session {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, site: &Arc<Site>) -> Result<Self, Response> {
        site.session_of(parts).await.ok_or_else(|| {
            let back = match parts.method {
                Method::GET | Method::HEAD => parts.uri.path_and_query().map(|path| path.as_str().to_owned()),
                // Where the form was.
                _ => parts.headers.get(REFERER).and_then(path_of),
            };
            sign_in_first(back.as_deref()).into_response()
        })
    }
}

impl OptionalFromRequestParts<Arc<Site>> for Session {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, site: &Arc<Site>) -> Result<Option<Self>, Response> {
        Ok(site.session_of(parts).await)
    }
}

/// The path of the page that a form was on. Whatever site that names, the way back stays on this one.
fn path_of(referer: &HeaderValue) -> Option<String> {
    let uri: Uri = referer.to_str().ok()?.parse().ok()?;
    Some(uri.path_and_query()?.as_str().to_owned())
}

fn sign_in_first(back: Option<&str>) -> Redirect {
    match back {
        None | Some("/") => Redirect::to("/sign-in"),
        Some(path) => Redirect::to(&format!("/sign-in?next={}", encode_query(path.as_bytes()))),
    }
}

/// Sets the cookie on an answer.
pub(super) fn with_cookie(mut response: Response, cookie: HeaderValue) -> Response {
    response.headers_mut().append(SET_COOKIE, cookie);
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user() -> User {
        User { uid: 7, gid: 7, groups: Vec::new() }
    }

    fn headers(cookie: &HeaderValue) -> HeaderMap {
        let pair = cookie.to_str().expect("text").split(';').next().expect("a pair").to_owned();
        let mut headers = HeaderMap::new();
        headers.insert(COOKIE, format!("other=1; {pair}").parse().expect("legal"));
        headers
    }

    #[test]
    fn a_session_is_found_by_its_cookie_until_it_ends() {
        let sessions = Sessions::new(Duration::from_secs(60));
        let cookie = sessions.begin(user(), "K".to_owned(), false, false).expect("drawn");
        let text = cookie.to_str().expect("text");
        assert!(text.contains("HttpOnly") && text.contains("SameSite=Strict") && text.contains("Path=/"), "{text}");
        let headers = headers(&cookie);
        let session = sessions.find(&headers, false).expect("signed in");
        assert_eq!((session.user.uid, session.access_key.as_str()), (7, "K"));
        assert!(session.vouches_for(&session.form_token) && !session.vouches_for("") && !session.vouches_for("x"));
        assert!(!format!("{session:?}").contains(&session.form_token), "tokens are not for logs");
        assert!(sessions.end(&headers, false).to_str().expect("text").contains("Max-Age=0"));
        assert!(sessions.find(&headers, false).is_none());
        assert!(sessions.find(&HeaderMap::new(), false).is_none());
    }

    /// Another host of the domain can set a cookie with the plain name.
    #[test]
    fn with_tls_the_cookie_is_for_this_host_and_for_tls_alone() {
        let sessions = Sessions::new(Duration::from_secs(60));
        let cookie = sessions.begin(user(), "K".to_owned(), false, true).expect("drawn");
        let text = cookie.to_str().expect("text");
        assert!(text.starts_with("__Host-ashlar_session=") && text.contains("; Secure"), "{text}");
        assert!(sessions.find(&headers(&cookie), true).is_some());
        let plain = HeaderValue::from_str(text.trim_start_matches("__Host-")).expect("legal");
        assert!(sessions.find(&headers(&plain), true).is_none() && sessions.find(&headers(&cookie), false).is_none());
    }

    #[test]
    fn a_silent_session_ends_and_their_number_is_bounded() {
        let sessions = Sessions::new(Duration::ZERO);
        let cookie = sessions.begin(user(), "K".to_owned(), false, false).expect("drawn");
        assert!(sessions.find(&headers(&cookie), false).is_none());
        let sessions = Sessions::new(Duration::from_secs(60));
        let first = sessions.begin(user(), "K".to_owned(), false, false).expect("drawn");
        for _ in 0..MANY {
            sessions.begin(user(), "K".to_owned(), false, false).expect("drawn");
        }
        assert_eq!(sessions.open().len(), MANY);
        assert!(sessions.find(&headers(&first), false).is_none(), "the oldest had to go");
    }
}
