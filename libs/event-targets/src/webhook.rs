//! Posts messages to a URL, signed as the Standard Webhooks specification defines.

use std::time::{Duration, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::uri::Scheme;
use http::{HeaderValue, Request, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use ring::rand::SystemRandom;
use ring::{digest, hmac};
use serde::{Deserialize, Serialize};

use crate::credential::TargetCredential;
use crate::error::TargetError;
use crate::sink::{self, MessageSink, TargetMessage, TargetSender};
use crate::trust::{self, ClientCertificate};

/// The maximum number of records in one request.
pub const MAX_BATCH: u16 = 1000;
const MAX_PARALLEL: u16 = 64;
const SECRET_PREFIX: &str = "whsec_";
const MIN_SECRET_BYTES: usize = 24;
/// The bytes of a response after which the connection is closed instead of being reused.
const MAX_RESPONSE: usize = 64 << 10;
/// The same for the time that its body takes. A body without a length ends only with its connection.
const BODY_TIMEOUT: Duration = Duration::from_millis(500);

/// The settings of a webhook.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WebhookSettings {
    /// The URL. Its path and query often contain a token.
    pub url: TargetCredential,
    /// The key of the signatures, in Base64 after an optional `whsec_`.
    pub secret: TargetCredential,
    /// A bearer token.
    pub token: Option<TargetCredential>,
    /// The maximum number of records in one request.
    pub batch: u16,
    /// The trusted certificates in PEM, instead of those of the system.
    pub authorities: Option<String>,
    /// The time for one request in seconds, instead of 20. Older gateways accept the settings only without the optional fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<ClientCertificate>,
    /// The number of requests that a subscription may have in flight, instead of 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parallel: Option<u16>,
}

impl WebhookSettings {
    pub(crate) fn description(&self) -> String {
        self.url.0.split('?').next().unwrap_or_default().split('/').take(3).collect::<Vec<_>>().join("/")
    }

    pub(crate) fn sender(&self) -> Result<TargetSender, TargetError> {
        let url = parse_url(&self.url.0)?;
        if !(1..=MAX_BATCH).contains(&self.batch) {
            return Err(TargetError::Settings("a batch has 1 to 1000 records"));
        }
        let parallel = self.parallel.unwrap_or(1);
        if !(1..=MAX_PARALLEL).contains(&parallel) {
            return Err(TargetError::Settings("--parallel must be between 1 and 64"));
        }
        let digits = self.secret.0.trim_start_matches(SECRET_PREFIX).trim_end_matches('=');
        let secret = STANDARD_NO_PAD.decode(digits).unwrap_or_default();
        if secret.len() < MIN_SECRET_BYTES {
            return Err(TargetError::Settings(
                "the signing secret must be at least 24 bytes in Base64; `openssl rand -base64 32` creates one",
            ));
        }
        let authorization = self.token.as_ref().map(|token| format!("Bearer {}", token.0).try_into()).transpose();
        let authorization = authorization.map_err(|_| TargetError::Settings("the token must be one line of text"))?;
        let tls = trust::client_config(
            url.scheme() == Some(&Scheme::HTTPS),
            self.authorities.as_deref(),
            self.certificate.as_ref(),
        )?;
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        let connector =
            HttpsConnectorBuilder::new().with_tls_config(tls).https_or_http().enable_http1().wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new()).build(connector);
        let sink =
            Box::new(WebhookSink { client, url, key: hmac::Key::new(hmac::HMAC_SHA256, &secret), authorization });
        let (parallel, timeout) = (parallel.into(), sink::timeout_of(self.timeout)?);
        Ok(TargetSender { sink, records_per_message: self.batch.into(), messages_per_send: 1, parallel, timeout })
    }
}

fn parse_url(text: &str) -> Result<Uri, TargetError> {
    let is_valid = |url: &Uri| {
        let Some(authority) = url.authority() else { return false };
        // The client would replace an invalid port with the default.
        let has_valid_port = authority.as_str() == authority.host() || authority.port_u16().is_some();
        matches!(url.scheme_str(), Some("http" | "https"))
            && !authority.host().is_empty()
            && !authority.as_str().contains('@')
            && has_valid_port
    };
    let url = text.parse().ok().filter(|url| is_valid(url) && !text.contains('#'));
    url.ok_or(TargetError::Settings(
        "the URL must have the form http[s]://HOST[:PORT][/PATH], without a user or a fragment",
    ))
}

/// Returns a new random secret for [`WebhookSettings::secret`].
pub fn generate_signing_secret() -> TargetCredential {
    let bytes: [u8; 32] = ring::rand::generate(&SystemRandom::new()).expect("the system has randomness").expose();
    TargetCredential(format!("{SECRET_PREFIX}{}", STANDARD.encode(bytes)))
}

struct WebhookSink {
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
    url: Uri,
    key: hmac::Key,
    authorization: Option<HeaderValue>,
}

impl WebhookSink {
    fn request(&self, body: String) -> Request<Full<Bytes>> {
        // A repeated message has the same id, whichever gateway sends it.
        let hash = digest::digest(&digest::SHA256, body.as_bytes());
        let id = format!("msg_{}", URL_SAFE_NO_PAD.encode(&hash.as_ref()[..18]));
        let timestamp = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        let signature = hmac::sign(&self.key, format!("{id}.{timestamp}.{body}").as_bytes());
        let mut request = Request::post(&self.url)
            .header(CONTENT_TYPE, "application/json")
            .header(USER_AGENT, "ashlar")
            .header("webhook-id", id)
            .header("webhook-timestamp", timestamp)
            .header("webhook-signature", format!("v1,{}", STANDARD.encode(signature)));
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        request.body(body.into()).expect("the URL and the headers are valid")
    }
}

#[async_trait::async_trait]
impl MessageSink for WebhookSink {
    async fn send(&self, messages: Vec<TargetMessage<'_>>) -> Result<(), TargetError> {
        for message in messages {
            let response = self.client.request(self.request(message.body)).await.map_err(TargetError::transport)?;
            match response.status() {
                // The status is the acknowledgement. The body is read only to keep the connection.
                status if status.is_success() => {
                    let body = Limited::new(response.into_body(), MAX_RESPONSE).collect();
                    tokio::spawn(tokio::time::timeout(BODY_TIMEOUT, body));
                }
                status if status.is_redirection() => return Err(TargetError::Redirect(status)),
                status => return Err(TargetError::Status(status)),
            }
        }
        Ok(())
    }
}
