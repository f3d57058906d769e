//! HTTP on the gateway's port: WebHDFS, health, metrics, and the probes of peers.

mod content;
mod login;
mod metadata;
mod query;
mod results;

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use http_listener::HttpPeer;
use hyper::body::Incoming;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::identity::Endpoints;
use crate::operations::{Call, GatewayState};
use crate::peers::PROBE_PATH;
use crate::protocol::exception::{Exception, ExceptionClass, Result};
use query::WebHdfsQuery;

const PREFIX: &str = "/webhdfs/v1";
const PLAIN: &str = "text/plain; charset=utf-8";
const HINT: &str =
    "This is an HDFS gateway of Ashlar. Use it as hdfs://HOST:PORT, or through WebHDFS at /webhdfs/v1/PATH?op=...\n";

type Body = UnsyncBoxBody<Bytes, Exception>;

pub(crate) async fn serve(state: Arc<GatewayState>, stream: TcpStream, endpoints: Endpoints) {
    let limits = state.settings().limits();
    let stop = state.stop.clone();
    http_listener::serve_connection(stream, endpoints.client, limits, stop, move |request| {
        handle_request(state.clone(), endpoints, request)
    })
    .await;
}

async fn handle_request(state: Arc<GatewayState>, endpoints: Endpoints, request: Request<Incoming>) -> Response<Body> {
    let peer = HttpPeer { address: endpoints.client, tls: None };
    match request.uri().path() {
        "/-/health" => respond(StatusCode::OK, PLAIN, "ok\n"),
        "/-/metrics" if peer.is_trusted(&request, &state.settings().metrics_from) => {
            respond(StatusCode::OK, telemetry::MEDIA_TYPE, state.metrics.text())
        }
        "/-/metrics" => {
            respond(StatusCode::FORBIDDEN, PLAIN, "Metrics are available only from this host and from metrics_from.\n")
        }
        PROBE_PATH => respond_json(StatusCode::OK, &json!(state.peers.own)),
        path if path.strip_prefix(PREFIX).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')) => {
            let started = Instant::now();
            let result = webhdfs(state.clone(), endpoints, request).await;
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

async fn webhdfs(state: Arc<GatewayState>, endpoints: Endpoints, request: Request<Incoming>) -> Result<Response<Body>> {
    let query = WebHdfsQuery::parse(&request.uri().path()[PREFIX.len()..], request.uri().query().unwrap_or_default())?;
    let (login, proof) = match login::authenticate(&state.identity, endpoints, &request, &query).await {
        Ok(authenticated) => authenticated,
        Err(error) if error.class == ExceptionClass::Retriable => return Err(error),
        Err(error) => {
            state.metrics.refused_logins.inc();
            let mut response = error_response(&error);
            if state.identity.kerberos.is_some() && query.get("delegation").is_none() {
                *response.status_mut() = StatusCode::UNAUTHORIZED;
                response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Negotiate"));
            }
            return Ok(response);
        }
    };
    let login = match query.get("doas") {
        Some(name) => state.identity.names().act_for(login, name).await?,
        None => login,
    };
    let call = Call::new(state, endpoints, login, None).await?;
    let mut response = match (request.method().as_str(), query.operation.as_str()) {
        ("GET", "OPEN") => content::open(&call, &query).await?,
        ("GET", "GETFILECHECKSUM") => respond_json(StatusCode::OK, &content::checksum(&call, &query).await?),
        ("PUT", "CREATE") | ("POST", "APPEND") => content::upload(&call, &query, request).await?,
        (method, _) => match Box::pin(metadata::run(&call, method, &query)).await? {
            Some(result) => respond_json(StatusCode::OK, &result),
            None => respond(StatusCode::OK, PLAIN, ""),
        },
    };
    response.headers_mut().extend(proof.map(|proof| (WWW_AUTHENTICATE, proof)));
    Ok(response)
}

fn error_response(Exception { class, message }: &Exception) -> Response<Body> {
    let status = match class {
        ExceptionClass::FileNotFound => StatusCode::NOT_FOUND,
        ExceptionClass::IllegalArgument | ExceptionClass::InvalidPath | ExceptionClass::Unsupported => {
            StatusCode::BAD_REQUEST
        }
        _ => StatusCode::FORBIDDEN,
    };
    let exception = json!({"exception": class.simple_name(), "javaClassName": class.java_name(), "message": message});
    respond_json(status, &json!({"RemoteException": exception}))
}

fn respond_json(status: StatusCode, value: &Value) -> Response<Body> {
    respond(status, "application/json", value.to_string())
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
