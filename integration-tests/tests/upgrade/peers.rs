//! The identity providers and the webhook that the archive of 0.4.0 refers to, as one HTTP server.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use nonpoison::Mutex;
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use serde_json::{Map, Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// The webhook's URL is sealed in the replicated state, so unlike the nodes it cannot move to an address of the test.
/// Tests that share a network take turns: none starts a node before it has bound this address.
const ADDRESS: &str = "127.0.0.4:32404";
/// Covers all other tests of the archive, and ends before the test runner's limit.
const TURN_TIMEOUT: Duration = Duration::from_secs(12 * 60);
const BIND_INTERVAL: Duration = Duration::from_millis(250);
const REFRESH_TOKEN: &str = "golden-refresh-token";

/// The running server. It stops when this is dropped.
#[derive(Debug)]
pub(crate) struct ArchivePeers {
    state: Arc<PeerState>,
    server: JoinHandle<()>,
}

#[derive(Debug)]
struct PeerState {
    signing_key: RsaKeyPair,
    public_keys: Value,
    webhook_key: hmac::Key,
    /// The accepted records without repetitions, or `None` while the webhook refuses them.
    records: Mutex<Option<Vec<Value>>>,
}

impl ArchivePeers {
    /// Starts the server with the keys in an unpacked archive.
    pub(crate) async fn start(root: &Path) -> Result<Self> {
        let decode = |name| {
            let text = fs::read_to_string(root.join(name))?;
            let encoded: String = text.lines().filter(|line| !line.starts_with("-----")).collect();
            anyhow::Ok(BASE64_STANDARD.decode(encoded)?)
        };
        let state = Arc::new(PeerState {
            signing_key: RsaKeyPair::from_pkcs8(&decode("provider.key")?).map_err(|error| anyhow!("{error}"))?,
            public_keys: serde_json::from_slice(&fs::read(root.join("pods.json"))?)?,
            webhook_key: hmac::Key::new(hmac::HMAC_SHA256, &decode("webhook.secret")?),
            records: Mutex::default(),
        });
        let server = tokio::spawn(Arc::clone(&state).serve(bind().await?));
        Ok(Self { state, server })
    }

    /// Returns a new ID token for an authentication at `auth_time`, in Unix seconds, or else now.
    pub(crate) fn token(&self, provider: &str, subject: &str, auth_time: Option<i64>) -> Result<String> {
        self.state.token(provider, subject, auth_time)
    }

    /// Ends the outage of the webhook, which has kept the backlogs as the release left them.
    pub(crate) fn accept_notifications(&self) {
        self.state.records.lock().get_or_insert_default();
    }

    /// Returns the accepted records in the order of their first arrival.
    pub(crate) fn notifications(&self) -> Vec<Value> {
        self.state.records.lock().clone().unwrap_or_default()
    }
}

impl Drop for ArchivePeers {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn bind() -> Result<TcpListener> {
    let start = Instant::now();
    loop {
        match TcpListener::bind(ADDRESS).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse && start.elapsed() < TURN_TIMEOUT => {
                tokio::time::sleep(BIND_INTERVAL).await;
            }
            result => return result.with_context(|| format!("binding {ADDRESS}")),
        }
    }
}

impl PeerState {
    async fn serve(self: Arc<Self>, listener: TcpListener) {
        while let Ok((stream, _)) = listener.accept().await {
            // Errors are ignored, because a node may be stopped during its request.
            tokio::spawn(Arc::clone(&self).answer(BufReader::new(stream)));
        }
    }

    async fn answer(self: Arc<Self>, mut stream: BufReader<TcpStream>) -> Result<()> {
        let mut lines = (&mut stream).lines();
        let request = lines.next_line().await?.context("the request is empty")?;
        let mut headers = Map::new();
        while let Some((name, value)) = lines.next_line().await?.as_deref().and_then(|line| line.split_once(": ")) {
            headers.insert(name.to_ascii_lowercase(), value.into());
        }
        let headers = Value::Object(headers);
        let mut body = vec![0; headers["content-length"].as_str().map_or(Ok(0), str::parse)?];
        stream.read_exact(&mut body).await?;
        let path = request.split(' ').nth(1).context("the request has no path")?;
        let (status, document) = self.route(path, &headers, &String::from_utf8(body)?)?;
        let head = format!("HTTP/1.1 {status} \r\nconnection: close\r\ncontent-type: application/json");
        Ok(stream.write_all(format!("{head}\r\n\r\n{document}").as_bytes()).await?)
    }

    fn route(&self, path: &str, headers: &Value, body: &str) -> Result<(u16, Value)> {
        let url = |path| format!("http://{ADDRESS}/corp{path}");
        let document = match path {
            "/corp/.well-known/openid-configuration" => json!({
                "issuer": url(""),
                "jwks_uri": url("/jwks"),
                "authorization_endpoint": url("/auth"),
                "token_endpoint": url("/token"),
            }),
            "/corp/jwks" => self.public_keys.clone(),
            "/corp/token" if body.split('&').any(|pair| pair == format!("refresh_token={REFRESH_TOKEN}")) => {
                let token = self.token("corp", "id-of-alice", None)?;
                json!({"token_type": "Bearer", "access_token": "none", "id_token": token})
            }
            "/events" => return Ok((self.receive(headers, body)?, json!({}))),
            _ => return Ok((400, json!({"error": "invalid_request"}))),
        };
        Ok((200, document))
    }

    /// Returns the webhook's status. It requires both secrets of the target, which shows that they were unsealed.
    fn receive(&self, headers: &Value, body: &str) -> Result<u16> {
        let header = |name: &str| headers[name].as_str().unwrap_or_default();
        let message = [header("webhook-id"), header("webhook-timestamp"), body].join(".");
        let signature = format!("v1,{}", BASE64_STANDARD.encode(hmac::sign(&self.webhook_key, message.as_bytes())));
        if header("webhook-signature") != signature || header("authorization") != "Bearer golden-bearer-token" {
            return Ok(401);
        }
        let Some(records) = &mut *self.records.lock() else { return Ok(503) };
        for record in serde_json::from_str::<Value>(body)?["Records"].as_array().context("expected an array")? {
            if !records.contains(record) {
                records.push(record.clone());
            }
        }
        Ok(200)
    }

    fn token(&self, provider: &str, subject: &str, auth_time: Option<i64>) -> Result<String> {
        let now = jiff::Timestamp::now().as_second();
        // A sign-in with other groups would change the stored user.
        let groups: &[&str] = if subject == "id-of-dora" { &["analysts", "staff"] } else { &[] };
        let header = json!({"alg": "RS256", "kid": self.public_keys["keys"][0]["kid"]});
        let claims = json!({
            "iss": format!("http://{ADDRESS}/{provider}"),
            "aud": "ashlar",
            "sub": subject,
            "preferred_username": subject.trim_start_matches("id-of-"),
            "groups": groups,
            "auth_time": auth_time.unwrap_or(now),
            "iat": now,
            "exp": now + 86_400,
        });
        let message = [header, claims].map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let mut signature = vec![0; self.signing_key.public().modulus_len()];
        let signed = self.signing_key.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message.as_bytes(), &mut signature);
        signed.map_err(|error| anyhow!("signing a token: {error}"))?;
        Ok(format!("{message}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature)))
    }
}
