//! Signs and sends requests, and repeats those that fail for a temporary reason.

use std::fmt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt as _, Empty};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use s3s_sigv4::{EMPTY_STRING_SHA256_HASH, Payload};
use tls_trust::TrustedAuthorities;
use tokio::time::timeout;

use super::xml::XmlElement;
use crate::report::ImportError;

/// The number of attempts for a request, or for the copy of a version. Their pauses add up to six seconds.
pub(crate) const ATTEMPTS: u32 = 6;
/// The time after which a source that sends nothing counts as failed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum size of a listing or another document. A page of 1,000 long, encoded keys has 4 MiB.
const MAX_DOCUMENT: usize = 16 << 20;
/// The number of characters that are shown of a message of the source.
const MAX_MESSAGE: usize = 200;

pub(crate) async fn back_off(attempt: u32) {
    tokio::time::sleep(Duration::from_millis(100) * 2_u32.pow(attempt)).await;
}

/// The address of a source, and a key that may read all of it.
#[derive(Clone)]
pub struct SourceSettings {
    /// `http://HOST:PORT` or `https://HOST`.
    pub endpoint: String,
    pub region: String,
    pub access_key: String,
    pub secret: String,
    /// The authorities to trust instead of those of the system.
    pub ca_pem: Option<String>,
}

impl fmt::Debug for SourceSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceSettings").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SourceError {
    #[error("the source answers {} {code}{}{message}", status.as_u16(), if message.is_empty() { "" } else { ": " })]
    Refused { status: StatusCode, code: String, message: String },
    #[error("the source is unreachable: {0}")]
    Unreachable(String),
    #[error("the source has broken off its response: {0}")]
    Interrupted(String),
    #[error("the response of the source is invalid: {0}")]
    Malformed(String),
}

impl SourceError {
    pub(crate) fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            Self::Unreachable(_) | Self::Interrupted(_) | Self::Malformed(_) => None,
        }
    }

    pub(crate) fn is_temporary(&self) -> bool {
        match self {
            Self::Refused { status, .. } => matches!(status.as_u16(), 408 | 429 | 500 | 502..=504),
            Self::Unreachable(_) | Self::Interrupted(_) => true,
            Self::Malformed(_) => false,
        }
    }
}

impl From<SourceError> for ImportError {
    fn from(error: SourceError) -> Self {
        Self::Source(error.to_string())
    }
}

/// A pool of connections to an S3 store. Buckets are addressed by path.
#[derive(Debug, Clone)]
pub struct S3Source {
    settings: SourceSettings,
    host: String,
    http: Client<HttpsConnector<HttpConnector>, Empty<Bytes>>,
}

/// The head and the unread body of a successful response.
pub(crate) struct SourceBody {
    pub(crate) headers: HeaderMap,
    body: Incoming,
}

impl SourceBody {
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>, SourceError> {
        loop {
            let frame = timeout(IDLE_TIMEOUT, self.body.frame()).await;
            let frame = frame.map_err(|_| SourceError::Interrupted("no data for a minute".to_owned()))?;
            let Some(frame) = frame else { return Ok(None) };
            if let Ok(data) = frame.map_err(|error| SourceError::Interrupted(error.to_string()))?.into_data() {
                return Ok(Some(data));
            }
        }
    }

    async fn read_document(&mut self) -> Result<Vec<u8>, SourceError> {
        let mut document = Vec::new();
        while let Some(chunk) = self.next_chunk().await? {
            if document.len() + chunk.len() > MAX_DOCUMENT {
                return Err(SourceError::Malformed("a document is larger than 16 MiB".to_owned()));
            }
            document.extend_from_slice(&chunk);
        }
        Ok(document)
    }
}

impl S3Source {
    /// Validates the settings. It sends no request.
    pub fn new(mut settings: SourceSettings) -> Result<Self, ImportError> {
        // The text is not repeated, because people put credentials into URLs.
        let invalid = || {
            ImportError::Input(
                "write the source as http://HOST:PORT or https://HOST, without a key or a path".to_owned(),
            )
        };
        let url = url::Url::parse(&settings.endpoint).map_err(|_| invalid())?;
        let is_bare =
            url.username().is_empty() && url.password().is_none() && url.path() == "/" && url.query().is_none();
        let authorities = match (url.scheme(), &settings.ca_pem) {
            _ if !is_bare => return Err(invalid()),
            ("http", _) => TrustedAuthorities::none(),
            ("https", Some(pem)) => {
                TrustedAuthorities::from_pem(pem).map_err(|error| ImportError::Input(error.to_string()))?
            }
            ("https", None) => TrustedAuthorities::of_system(),
            _ => return Err(invalid()),
        };
        let host = url.authority().to_owned();
        settings.endpoint = format!("{}://{host}", url.scheme());
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(Duration::from_secs(10)));
        let tls = HttpsConnectorBuilder::new()
            .with_tls_config(authorities.into_client_config())
            .https_or_http()
            .enable_http1();
        Ok(Self { settings, host, http: Client::builder(TokioExecutor::new()).build(tls.wrap_connector(tcp)) })
    }

    /// Sends one request. `path` is not encoded, and `etag` is the condition of a read.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        etag: Option<&str>,
    ) -> Result<SourceBody, SourceError> {
        let request = self
            .sign(method, path, query, etag)
            .map_err(|problem| SourceError::Malformed(format!("no request can name it: {problem}")))?;
        let response = timeout(IDLE_TIMEOUT, self.http.request(request)).await;
        let response =
            response.map_err(|_| SourceError::Interrupted("no answer for a minute".to_owned()))?.map_err(|error| {
                let cause = tls_trust::describe_failure(&error, "pass its authority with --ca-file");
                if error.is_connect() {
                    SourceError::Unreachable(format!("{}: {cause}", self.host))
                } else {
                    SourceError::Interrupted(cause)
                }
            })?;
        let (head, body) = response.into_parts();
        let mut response = SourceBody { headers: head.headers, body };
        if head.status.is_success() {
            return Ok(response);
        }
        let document = XmlElement::parse(&response.read_document().await.unwrap_or_default()).unwrap_or_default();
        let field = |name| document.field(name).map(|text| text.chars().take(MAX_MESSAGE).collect::<String>());
        let code = field("Code").unwrap_or_else(|| head.status.canonical_reason().unwrap_or_default().to_owned());
        Err(SourceError::Refused { status: head.status, code, message: field("Message").unwrap_or_default() })
    }

    /// Fetches a document, with repeated attempts. Also returns the headers.
    pub(crate) async fn fetch(&self, path: &str, query: &[(&str, &str)]) -> Result<(HeaderMap, Vec<u8>), SourceError> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let fetch = async {
                let mut response = self.send(Method::GET, path, query, None).await?;
                let document = response.read_document().await?;
                Ok::<_, SourceError>((response.headers, document))
            };
            match fetch.await {
                Err(error) if error.is_temporary() && attempt < ATTEMPTS => back_off(attempt).await,
                result => return result,
            }
        }
    }

    pub(crate) async fn fetch_xml(&self, path: &str, query: &[(&str, &str)]) -> Result<XmlElement, SourceError> {
        XmlElement::parse(&self.fetch(path, query).await?.1).map_err(SourceError::Malformed)
    }

    fn sign(
        &self,
        method: Method,
        path: &str,
        query: &[(&str, &str)],
        etag: Option<&str>,
    ) -> Result<Request<Empty<Bytes>>, String> {
        let SourceSettings { endpoint, region, access_key, secret, .. } = &self.settings;
        let date = s3_gateway::documents::signature_date(SystemTime::now()).ok_or("the clock is out of range")?;
        let time = date.fmt_iso8601().to_string();
        let signed = [
            ("host", &*self.host),
            ("x-amz-checksum-mode", "ENABLED"),
            ("x-amz-content-sha256", EMPTY_STRING_SHA256_HASH),
            ("x-amz-date", &time),
        ];
        let canonical = s3s_sigv4::create_canonical_request(
            method.as_str(),
            path,
            query,
            signed,
            Payload::SingleChunk(EMPTY_STRING_SHA256_HASH),
        );
        let text = s3s_sigv4::create_string_to_sign(&canonical, &date, region, "s3");
        let authorization = format!(
            "AWS4-HMAC-SHA256 Credential={access_key}/{}/{region}/s3/aws4_request, SignedHeaders={}, Signature={}",
            date.fmt_date(),
            signed.map(|(name, _)| name).join(";"),
            s3s_sigv4::calculate_signature(&text, secret, &date, region, "s3")
        );
        let path: Vec<_> = path.split('/').map(urlencoding::encode).collect();
        let query: Vec<_> =
            query.iter().map(|(name, value)| format!("{name}={}", urlencoding::encode(value))).collect();
        let separator = if query.is_empty() { "" } else { "?" };
        let mut request = Request::builder().method(method).uri(format!(
            "{endpoint}{}{separator}{}",
            path.join("/"),
            query.join("&")
        ));
        let etag = etag.map(|etag| format!("\"{etag}\""));
        let unsigned = [("authorization", &*authorization), ("user-agent", "ashlar"), ("accept-encoding", "identity")];
        for (name, value) in signed.into_iter().chain(unsigned).chain(etag.as_deref().map(|etag| ("if-match", etag))) {
            request = request.header(name, value);
        }
        request.body(Empty::new()).map_err(|error| error.to_string())
    }
}
