//! `/api/v1/`: the content of the pages as read-only JSON. A request needs a session or an access key:
//! `curl -u KEY:SECRET http://127.0.0.1:8030/api/v1/status`.

use std::sync::Arc;

use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use client::health::Assessment;
use client::{Attributes, CheckedStripe, Entry, Kind, User};
use serde::Serialize;
use types::ByteSize;

use super::Site;
use super::failure::PageError;
use super::file::FileBlock;
use super::findings::visible_overview;
use super::page::printable;
use super::path::encode;
use super::session::WebSession;
use super::sign_in::SignInError;
use crate::origin::RequestOrigin;
use crate::site::target::RequestPath;

/// A caller that is authenticated by a session cookie or an access key.
pub(crate) struct ApiCaller {
    session: WebSession,
}

impl ApiCaller {
    pub(crate) fn is_superuser(&self) -> bool {
        self.session.superuser && self.session.check_confirmed().is_ok()
    }
}

impl FromRequestParts<Arc<Site>> for ApiCaller {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, site: &Arc<Site>) -> Result<Self, Response> {
        if let Some(session) = site.find_session(parts).await {
            return Ok(Self { session });
        }
        let Some((id, secret)) = http_listener::basic_credentials(&parts.headers) else {
            let message = "sign in, or send an access key: curl -u KEY:SECRET";
            return Err(PageError::new(StatusCode::UNAUTHORIZED, message).json());
        };
        let origin = parts.extensions.get::<RequestOrigin>().copied();
        let origin = origin.ok_or_else(|| StatusCode::INTERNAL_SERVER_ERROR.into_response())?;
        let user: User = site.authenticate(origin.address, &id, &secret).await.map_err(SignInError::json)?;
        let superuser = site.is_superuser(&user).await.map_err(|error| PageError::from(error).json())?;
        Ok(Self { session: WebSession::for_request(user, id, superuser) })
    }
}

fn json_response(value: Result<impl Serialize, PageError>) -> Response {
    match value {
        Ok(value) => axum::Json(value).into_response(),
        Err(error) => error.json(),
    }
}

impl Site {
    async fn assess(&self) -> Result<Arc<Assessment>, PageError> {
        self.cluster.assess().await.ok_or_else(PageError::stopping)
    }
}

pub(super) async fn status(State(site): State<Arc<Site>>, caller: ApiCaller) -> Response {
    json_response(site.assess().await.map(|assessment| visible_overview(&assessment, &caller.session)))
}

pub(super) async fn datanodes(State(site): State<Arc<Site>>, _: ApiCaller) -> Response {
    let to_reports = |assessment: Arc<Assessment>| match &assessment.facts.datanodes {
        Ok(reports) => Ok(reports.clone()),
        Err(reason) => Err(PageError::new(StatusCode::SERVICE_UNAVAILABLE, reason.clone())),
    };
    json_response(site.assess().await.and_then(to_reports))
}

/// The status of a namenode, or the error if it is unreachable.
#[derive(Serialize)]
struct NamenodeJson {
    address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<client::MemberStatus>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

pub(super) async fn namenodes(State(site): State<Arc<Site>>, _: ApiCaller) -> Response {
    let namenodes = site.assess().await.map(|assessment| {
        let to_json = |namenode: &client::health::Answer| NamenodeJson {
            address: namenode.address.clone(),
            status: namenode.status.as_ref().ok().cloned(),
            error: namenode.status.as_ref().err().cloned(),
        };
        assessment.facts.namenodes.iter().map(to_json).collect::<Vec<_>>()
    });
    json_response(namenodes)
}

pub(super) async fn jobs(State(site): State<Arc<Site>>, _: ApiCaller) -> Response {
    json_response(site.jobs().await)
}

pub(super) async fn audit(State(site): State<Arc<Site>>, caller: ApiCaller) -> Response {
    if !caller.session.superuser {
        return PageError::superusers_only().json();
    }
    json_response(site.recent_audit(&caller.session).await)
}

/// A file or directory. `path` is for display, and `url` encodes the exact bytes.
#[derive(Serialize)]
struct FileJson {
    path: String,
    url: String,
    attributes: Attributes,
    #[serde(skip_serializing_if = "Option::is_none")]
    entries: Option<Vec<Entry>>,
    /// Whether more entries follow. To get them, pass the last name as `?after=`.
    #[serde(skip_serializing_if = "Option::is_none")]
    more: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    blocks: Option<Vec<BlockJson>>,
}

#[derive(Serialize)]
struct BlockJson {
    block: String,
    generation: u64,
    offset: u64,
    length: ByteSize,
    writing: bool,
    wanted: u32,
    live: u32,
    unreachable: u32,
    replicas: Vec<ReplicaJson>,
    damaged: Vec<ReplicaJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stripe: Option<CheckedStripe>,
}

#[derive(Serialize)]
struct ReplicaJson {
    node: u64,
    host: String,
    address: String,
}

impl From<FileBlock> for BlockJson {
    fn from((block, stripe): FileBlock) -> Self {
        let replica = |replica: client::ReplicaPlace| ReplicaJson {
            node: replica.node.get(),
            host: replica.host,
            address: replica.address,
        };
        Self {
            block: block.block.to_string(),
            generation: block.generation.get(),
            offset: block.offset,
            length: block.length,
            writing: block.writing,
            wanted: block.wanted,
            live: block.live,
            unreachable: block.unreachable,
            replicas: block.replicas.into_iter().map(replica).collect(),
            damaged: block.bad.into_iter().map(replica).collect(),
            stripe,
        }
    }
}

pub(super) async fn root(state: State<Arc<Site>>, caller: ApiCaller, uri: Uri) -> Response {
    file(state, caller, uri).await
}

pub(super) async fn file(State(site): State<Arc<Site>>, caller: ApiCaller, uri: Uri) -> Response {
    let lookup = async {
        let RequestPath { path, after } = RequestPath::from_uri(&uri, "/api/v1/files/")?;
        let client = site.client_for(&caller.session).await?;
        let attributes = client.lstat(&path).await?;
        let mut entries = None;
        let mut more = None;
        let mut blocks = None;
        match attributes.kind {
            Kind::Directory => {
                let (page, has_more) = client.list_page(&path, &after).await?;
                entries = Some(page);
                more = Some(has_more);
            }
            Kind::File => {
                let (file_blocks, _) = site.blocks(&client, &path).await?;
                blocks = Some(file_blocks.into_iter().map(BlockJson::from).collect());
            }
            Kind::Symlink | Kind::Fifo | Kind::Socket | Kind::CharDevice | Kind::BlockDevice => {}
        }
        let printable = printable(&path.to_bytes());
        let url = format!("/{}", encode(&path));
        Ok::<_, PageError>(FileJson { path: printable, url, attributes, entries, more, blocks })
    };
    json_response(lookup.await)
}
