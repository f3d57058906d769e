//! The first step of a transfer over WebHDFS. Its target is the same gateway.

use http::header::LOCATION;
use http::{HeaderValue, Request, Response, StatusCode};
use http_listener::HttpPeer;
use hyper::body::Incoming;
use serde_json::json;

use super::query::WebHdfsQuery;
use super::{Body, PLAIN, PREFIX, respond, respond_json, results};
use crate::identity::AuthMethod;
use crate::operations::Call;
use crate::protocol::exception::{ExceptionClass, Result};

/// Returns a redirect, or with `noredirect` its target as JSON.
pub(super) async fn respond_with_target(
    call: &Call,
    peer: HttpPeer,
    query: &WebHdfsQuery,
    request: &Request<Incoming>,
) -> Result<Response<Body>> {
    let no_host = || ExceptionClass::IllegalArgument.with("the request has no valid Host header");
    let host = http_listener::authority(request).ok_or_else(no_host)?;
    let scheme = if peer.tls.is_some() { "https" } else { "http" };
    // Hadoop's client sends letters beyond ASCII unencoded, but reads the header as Latin-1.
    let path: Vec<_> = query.path.split('/').map(urlencoding::encode).collect();
    let mut location =
        format!("{scheme}://{host}{PREFIX}{}?data=true&{}", path.join("/"), request.uri().query().unwrap_or_default());
    if matches!(call.login.method, AuthMethod::Kerberos | AuthMethod::Bearer)
        && let Some(token) = call.state.identity.issue_redirect_token(&call.login).await?
    {
        location +=
            &format!("&delegation={}", results::token_text(&token, results::token_kind(peer.tls.is_some()), ""));
    }
    if query.flag("noredirect")? {
        return Ok(respond_json(StatusCode::OK, &json!({"Location": location})));
    }
    let mut response = respond(StatusCode::TEMPORARY_REDIRECT, PLAIN, "");
    response.headers_mut().insert(LOCATION, HeaderValue::from_bytes(location.as_bytes()).map_err(|_| no_host())?);
    Ok(response)
}
