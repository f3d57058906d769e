//! The web page for operators and users, and its JSON API.
//!
//! ```text
//! /            overview            /files/PATH      directories and files, with their forms:
//! /datanodes   and volumes         /download/PATH   /upload/PATH, /make-directory/PATH, /rename/PATH, /remove/PATH
//! /namenodes   the Raft group      /trash           restore and empty
//! /jobs        jobs and tasks      /sign-in         with an access key; at a provider: /sign-in/PROVIDER
//! /clients     gateways, mirrors and sessions
//! /users       and /users/NAME     /groups, /keys   /buckets and /buckets/NAME, /usage
//! /audit       recent operations   /api/v1/         status, datanodes, namenodes, jobs, files/PATH, audit
//! ```
//!
//! Every page works without JavaScript. A small script refreshes the parts that change.
//!
//! Invariants, cited by tests:
//! 1. Without a session or an access key, only the sign-in page is served and nothing can be changed.
//! 2. The namenode authorizes every access to the namespace, with the identity of the user.
//! 3. Every change requires the session's form token, so another site cannot forge a request.
//! 4. Names are always escaped, whatever bytes they contain.
//! 5. Secrets are compared in constant time, and failed attempts are limited to a few a minute.
//! 6. A session has the current rights of its key or user. While no namenode can confirm them, it can only view the
//!    state of the cluster.
//! 7. A sign-in at a provider succeeds only in the browser that started it.
//! 8. A new access key has no more rights than the credential of its session, and does not outlive a key that has signed in.
//! 9. Only a superuser sees the usage, the buckets and the keys of other users.

mod accounts;
mod api;
mod attempts;
mod audit;
mod bucket;
mod buckets;
mod charts;
mod clients;
mod coding;
mod cookie;
mod credential;
mod datanodes;
mod directory;
mod directory_details;
mod failure;
mod failure_page;
mod file;
mod files;
mod findings;
mod form_state;
mod forms;
mod groups;
mod jobs;
mod keys;
mod listing;
mod namenodes;
mod overview;
mod owners;
mod page;
mod path;
mod pending_sign_in;
mod providers;
mod session;
mod sign_in;
mod sign_on;
mod target;
mod tasks;
#[cfg(test)]
mod tests;
mod transfer;
mod trash;
mod usage;
mod user;
mod users;
mod versions;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use access_keys::SealingKey;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue};
use axum::middleware::map_response;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get, post};
use client::{Client, Config, User};
use oidc::WebClient;
use rate_limit::{Rate, RateLimiter};
use tokio::sync::OnceCell;

use crate::cluster::ClusterMonitor;
pub(crate) use api::ApiCaller;
use attempts::SignInLimiter;
use providers::SignInProvider;
use session::SessionStore;

/// The maximum size of a form in bytes. Uploads are exempt.
const MAX_FORM_BYTES: usize = 16 << 10;
/// The same for forms with a policy, whose 20 KiB triple in their encoding.
const MAX_POLICY_FORM_BYTES: usize = 128 << 10;
/// The time for which a page waits for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// The content security policy: only this server's scripts and styles, and no embedding in frames.
const SECURITY_POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The state shared by all handlers of the web page.
pub(crate) struct Site {
    config: Config,
    client: OnceCell<Client>,
    cluster: ClusterMonitor,
    sealing_key: SealingKey,
    sessions: SessionStore,
    attempts: SignInLimiter,
    providers: Vec<SignInProvider>,
    /// Limits the requests that start or finish a sign-in at a provider.
    sign_on_limiter: RateLimiter<IpAddr>,
}

impl std::fmt::Debug for Site {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Site").finish_non_exhaustive()
    }
}

impl Site {
    /// Creates the site. Its client is the superuser, whatever `config` specifies, because it acts on behalf of all
    /// users.
    pub(crate) fn new(
        config: Config,
        cluster: ClusterMonitor,
        providers: Vec<WebClient>,
        sealing_key: SealingKey,
        session_timeout: Duration,
    ) -> Arc<Self> {
        let user = User { uid: 0, gid: 0, groups: Vec::new() };
        let config = Config { user, op_timeout: LEADER_TIMEOUT.min(config.op_timeout), ..config };
        Arc::new(Self {
            config,
            client: OnceCell::new(),
            cluster,
            sealing_key,
            sessions: SessionStore::new(session_timeout),
            attempts: SignInLimiter::default(),
            providers: providers.into_iter().map(SignInProvider::new).collect(),
            sign_on_limiter: RateLimiter::new(Rate::SIGN_IN),
        })
    }

    /// Returns the superuser's client. It connects on first use, because the cluster may have no leader when this
    /// process starts.
    async fn superuser(&self) -> Result<&Client, client::Error> {
        self.client.get_or_try_init(|| Client::connect(self.config.clone())).await
    }

    /// Closes the client's session, if it has connected.
    pub(crate) async fn close(&self) {
        if let Some(client) = self.client.get()
            && let Err(error) = client.close().await
        {
            tracing::debug!(%error, "session did not close cleanly");
        }
    }
}

pub(crate) fn router(site: Arc<Site>) -> Router {
    let router = routes().into_iter().fold(Router::new(), |router, (path, handlers)| router.route(path, handlers));
    router
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .fallback(failure_page::not_found)
        .layer(map_response(add_security_headers))
        .with_state(site)
}

/// Returns all routes as a list, so that a test can try each without credentials (invariant 1).
fn routes() -> Vec<(&'static str, MethodRouter<Arc<Site>>)> {
    vec![
        ("/", get(overview::page)),
        ("/datanodes", get(datanodes::page)),
        ("/namenodes", get(namenodes::page)),
        ("/jobs", get(jobs::page).post(jobs::control)),
        ("/clients", get(clients::page)),
        ("/audit", get(audit::page)),
        ("/users", get(users::page).post(users::add)),
        ("/users/{name}", get(user::page).post(user::change)),
        ("/groups", get(groups::page).post(groups::change)),
        ("/keys", get(keys::page).post(keys::change).layer(DefaultBodyLimit::max(MAX_POLICY_FORM_BYTES))),
        ("/buckets", get(buckets::page).post(buckets::create)),
        ("/buckets/{name}", get(bucket::page).post(bucket::change).layer(DefaultBodyLimit::max(MAX_POLICY_FORM_BYTES))),
        ("/usage", get(usage::page)),
        ("/trash", get(trash::page).post(trash::control)),
        ("/files", get(files::root)),
        ("/files/", get(files::root)),
        ("/files/{*path}", get(files::page)),
        ("/sign-in", get(sign_in::page).post(sign_in::submit)),
        ("/sign-in/{provider}", get(sign_on::start)),
        ("/sign-in/{provider}/callback", get(sign_on::finish)),
        ("/sign-out", post(sign_in::sign_out)),
        ("/make-directory", post(forms::make_directory)),
        ("/make-directory/", get(forms::redirect_to_page).post(forms::make_directory)),
        ("/make-directory/{*path}", get(forms::redirect_to_page).post(forms::make_directory)),
        ("/take-snapshot/", get(forms::redirect_to_page).post(forms::take_snapshot)),
        ("/take-snapshot/{*path}", get(forms::redirect_to_page).post(forms::take_snapshot)),
        ("/rename/{*path}", get(forms::redirect_to_page).post(forms::rename)),
        ("/remove/{*path}", get(forms::redirect_to_page).post(forms::remove)),
        ("/versions/{*path}", get(versions::page).post(versions::restore)),
        ("/download-version/{*path}", get(versions::download)),
        ("/api/v1/status", get(api::status)),
        ("/api/v1/datanodes", get(api::datanodes)),
        ("/api/v1/namenodes", get(api::namenodes)),
        ("/api/v1/jobs", get(api::jobs)),
        ("/api/v1/audit", get(api::audit)),
        ("/api/v1/files", get(api::root)),
        ("/api/v1/files/", get(api::root)),
        ("/api/v1/files/{*path}", get(api::file)),
        ("/download/{*path}", get(transfer::download)),
        ("/upload", post(transfer::upload).layer(DefaultBodyLimit::disable())),
        ("/upload/", get(forms::redirect_to_page).post(transfer::upload).layer(DefaultBodyLimit::disable())),
        ("/upload/{*path}", get(forms::redirect_to_page).post(transfer::upload).layer(DefaultBodyLimit::disable())),
        ("/assets/style.css", get(|| asset("text/css; charset=utf-8", include_str!("../assets/style.css")))),
        ("/assets/page.js", get(|| asset("text/javascript; charset=utf-8", include_str!("../assets/page.js")))),
        ("/assets/mark.svg", get(|| asset("image/svg+xml", include_str!("../assets/mark.svg")))),
    ]
}

async fn asset(content_type: &'static str, text: &'static str) -> Response {
    ([(CONTENT_TYPE, content_type), (CACHE_CONTROL, "max-age=300")], text).into_response()
}

/// Adds the security and cache headers that every response carries.
async fn add_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    let text = HeaderValue::from_static;
    headers.entry(CONTENT_SECURITY_POLICY).or_insert(text(SECURITY_POLICY));
    headers.insert(X_CONTENT_TYPE_OPTIONS, text("nosniff"));
    headers.insert(REFERRER_POLICY, text("same-origin"));
    headers.insert(HeaderName::from_static("cross-origin-opener-policy"), text("same-origin"));
    headers.entry(CACHE_CONTROL).or_insert(text("no-store"));
    response
}
