//! HTTP on the gateway's port: WebHDFS, `hdfs fsck`, health, metrics, and the probes of peers.

mod content;
mod fsck;
mod listing;
mod login;
mod metadata;
mod query;
mod redirect;
mod results;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use http::header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use http_listener::{ConnectionSlot, HttpPeer, HttpServer};
use hyper::body::{Frame, Incoming};
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tracing::info;

use crate::identity::Endpoints;
use crate::operations::{Call, GatewayState};
use crate::peers::PROBE_PATH;
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use query::WebHdfsQuery;

const PREFIX: &str = "/webhdfs/v1";
const FSCK_PATH: &str = "/fsck";
const JSON: &str = "application/json";
const PLAIN: &str = "text/plain; charset=utf-8";
const HINT: &str =
    "This is an HDFS gateway of Ashlar. Use it as hdfs://HOST:PORT, or through WebHDFS at /webhdfs/v1/PATH?op=...\n";

type Body = UnsyncBoxBody<Bytes, Exception>;

pub(crate) async fn serve(
    state: Arc<GatewayState>,
    http: HttpServer,
    stream: TcpStream,
    endpoints: Endpoints,
    slot: ConnectionSlot,
) {
    http.serve(stream, endpoints.client, slot, move |request, peer| {
        handle_request(state.clone(), endpoints, peer, request)
    })
    .await;
}

async fn handle_request(
    state: Arc<GatewayState>,
    endpoints: Endpoints,
    peer: HttpPeer,
    request: Request<Incoming>,
) -> Response<Body> {
    match request.uri().path() {
        "/-/health" => respond(StatusCode::OK, PLAIN, "ok\n"),
        "/-/metrics" if peer.is_trusted(&request, &state.settings().metrics_from) => {
            respond(StatusCode::OK, telemetry::MEDIA_TYPE, state.metrics.text())
        }
        "/-/metrics" => {
            respond(StatusCode::FORBIDDEN, PLAIN, "Metrics are available only from this host and from metrics_from.\n")
        }
        PROBE_PATH => respond_json(StatusCode::OK, &json!(state.peers.own)),
        // With Kerberos, Hadoop's client requests a cookie first. Without one, it sends a ticket with the request itself.
        FSCK_PATH if request.method() == Method::OPTIONS => respond(StatusCode::OK, PLAIN, ""),
        path if path == FSCK_PATH
            || path.strip_prefix(PREFIX).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')) =>
        {
            let started = Instant::now();
            let result = serve_user(state.clone(), endpoints, peer, request).await;
            state.metrics.record_call(
                "webhdfs",
                result.as_ref().map_or_else(|error| error.class.simple_name(), |_| "ok"),
                started,
            );
            result.unwrap_or_else(|error| error_response(&error))
        }
        _ => respond(StatusCode::NOT_FOUND, PLAIN, HINT),
    }
}

/// Serves a request that needs authentication.
async fn serve_user(
    state: Arc<GatewayState>,
    endpoints: Endpoints,
    peer: HttpPeer,
    request: Request<Incoming>,
) -> Result<Response<Body>> {
    if peer.tls.is_none() && !state.identity.allows_plaintext(&endpoints) {
        state.metrics.refused_logins.inc();
        info!(client = %endpoints.client, "request refused: plain HTTP is not protected");
        return Err(ExceptionClass::AccessControl.with("the gateway requires protection; use swebhdfs:// or https://"));
    }
    let parameters = request.uri().query().unwrap_or_default();
    let path = request.uri().path().strip_prefix(PREFIX);
    let is_fsck = path.is_none();
    let query =
        path.map_or_else(|| Ok(WebHdfsQuery::of_fsck(parameters)), |path| WebHdfsQuery::parse(path, parameters))?;
    let (login, proof) = match login::authenticate(&state.identity, endpoints, peer, &request, &query).await {
        Ok(authenticated) => authenticated,
        Err(error) if error.class == ExceptionClass::Retriable => return Err(error),
        Err(error) => {
            state.metrics.refused_logins.inc();
            let mut response = error_response(&error);
            let has_token = query.get("delegation").is_some();
            // SPNEGO begins with a request without credentials.
            if has_token || request.headers().contains_key(AUTHORIZATION) {
                info!(client = %endpoints.client, %error, "request refused");
            }
            if !has_token && let Some(challenge) = login::challenge(&state.identity, request.headers()) {
                *response.status_mut() = StatusCode::UNAUTHORIZED;
                response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
            }
            return Ok(response);
        }
    };
    let login = match query.get("doas") {
        Some(name) => state.identity.names().act_for(&endpoints, login, name).await?,
        None => login,
    };
    let slot = request.extensions().get().expect("the server adds the slot to each request");
    let call = Call::new(state, (endpoints, slot), login, None).await?;
    let mut response = match is_fsck {
        true => fsck::run(&call, &query).await,
        false => webhdfs(call, peer, &query, request).await?,
    };
    response.headers_mut().extend(proof.map(|proof| (WWW_AUTHENTICATE, proof)));
    Ok(response)
}

async fn webhdfs(
    call: Call,
    peer: HttpPeer,
    query: &WebHdfsQuery,
    request: Request<Incoming>,
) -> Result<Response<Body>> {
    // `data` marks the target of a redirect.
    let redirects_read = || {
        Ok::<_, Exception>(!query.flag("data")? && (call.state.settings().redirect_reads || query.flag("noredirect")?))
    };
    match (request.method().as_str(), query.operation.as_str()) {
        ("GET", "OPEN" | "GETFILECHECKSUM") if redirects_read()? => {
            // Clients expect the errors of opening a file before the redirect.
            call.check_readable(&query.path).await?;
            redirect::respond_with_target(&call, peer, query, &request).await
        }
        ("PUT", "CREATE") | ("POST", "APPEND") if !query.flag("data")? => {
            redirect::respond_with_target(&call, peer, query, &request).await
        }
        ("GET", "OPEN") => content::open(&call, query).await,
        ("GET", "GETFILECHECKSUM") => Ok(respond_json(StatusCode::OK, &content::checksum(&call, query).await?)),
        ("PUT", "CREATE") | ("POST", "APPEND") => content::upload(&call, query, request).await,
        ("GET", "LISTSTATUS") => listing::stream_all(call, query.path.clone()).await,
        (method, _) => Ok(match Box::pin(metadata::run(&call, method, query, peer.tls.is_some())).await? {
            Some(result) => respond_json(StatusCode::OK, &result),
            None => respond(StatusCode::OK, PLAIN, ""),
        }),
    }
}

fn error_response(Exception { class, message }: &Exception) -> Response<Body> {
    let status = match class {
        ExceptionClass::FileNotFound => StatusCode::NOT_FOUND,
        ExceptionClass::IllegalArgument
        | ExceptionClass::InvalidParameter
        | ExceptionClass::InvalidPath
        | ExceptionClass::Unsupported => StatusCode::BAD_REQUEST,
        _ => StatusCode::FORBIDDEN,
    };
    let exception = json!({"exception": class.simple_name(), "javaClassName": class.java_name(), "message": message});
    respond_json(status, &json!({"RemoteException": exception}))
}

fn respond_json(status: StatusCode, value: &Value) -> Response<Body> {
    respond(status, JSON, value.to_string())
}

/// Returns a response whose body is produced while it is sent. An error aborts the connection.
fn respond_with_stream(
    media_type: &'static str,
    chunks: impl Stream<Item = Result<Bytes>> + Send + 'static,
) -> Response<Body> {
    respond(StatusCode::OK, media_type, "").map(|_| StreamBody::new(chunks.map_ok(Frame::data)).boxed_unsync())
}

fn respond(status: StatusCode, media_type: &'static str, content: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Full::new(content.into()).map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    let headers = [(CONTENT_TYPE, media_type), (X_CONTENT_TYPE_OPTIONS, "nosniff")];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn exceptions_have_the_status_and_body_of_webhdfs() {
        for (class, name, status) in [
            (ExceptionClass::IllegalArgument, "HadoopIllegalArgumentException", 400),
            (ExceptionClass::InvalidPath, "InvalidPathException", 400),
            (ExceptionClass::Unsupported, "UnsupportedOperationException", 400),
            (ExceptionClass::InvalidToken, "InvalidToken", 403),
            (ExceptionClass::Io, "IOException", 403),
            (ExceptionClass::FileNotFound, "FileNotFoundException", 404),
        ] {
            let response = error_response(&class.with("cause"));
            assert_eq!(response.status().as_u16(), status, "{name}");
            let body = response.into_body().collect().await.expect("a body").to_bytes();
            let exception = json!({"exception": name, "javaClassName": class.java_name(), "message": "cause"});
            assert_eq!(serde_json::from_slice::<Value>(&body).expect("JSON"), json!({"RemoteException": exception}));
        }
    }
}
