//! Startup and shutdown of the gateway.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use access_keys::{SealingKey, SecretError};
use async_recursion::async_recursion as boxed;
use client::{Client, MkdirOptions, User};
use http_listener::{ServerCertificate, TlsError};
use s3s::config::{S3Config, StaticConfigProvider};
use s3s::host::MultiDomain;
use s3s::service::{S3Service, S3ServiceBuilder};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, info};
use types::{Code, Path};

use crate::auth::authorizer::S3Authorizer;
use crate::auth::buckets::Buckets;
use crate::auth::identity::Identities;
use crate::auth::signature;
use crate::auth::token_service::TokenService;
use crate::delivery::NotificationDispatcher;
use crate::http::access_log::AccessLog;
use crate::http::addressing::HostResolver;
use crate::http::exchange::RequestRecorder;
use crate::http::lenient::LenientRoute;
use crate::http::metrics::S3Metrics;
use crate::http::preflight::CorsHandler;
use crate::http::server::S3Server;
use crate::new_bucket::ROOT_MODE;
use crate::protocol::document;
use crate::self_check;
use crate::service::OperationContext;
use crate::settings::S3Settings;
use crate::sharing::admission::RequestAdmission;

/// The maximum size of a signed chunk in bytes. A chunk is buffered until its signature is verified.
const MAX_CHUNK_SIZE: usize = 16 << 20;

/// The reason why a gateway failed to start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "{address} is reachable from other hosts: configure a certificate with `tls`, or listen on 127.0.0.1; \
         in a private network, `plain_from` lists clients that need no TLS"
    )]
    NeedsTls { address: SocketAddr },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot listen on {address}: {error}")]
    Listen { address: SocketAddr, error: std::io::Error },
    #[error("cannot write the access log {path}: {error}")]
    AccessLog { path: String, error: std::io::Error },
    #[error("{0} cannot be 0")]
    Zero(&'static str),
    #[error("max_credential_lifetime must be between 1s and 12h")]
    CredentialLifetime,
    #[error("{0}")]
    Limits(String),
    #[error(transparent)]
    Secret(#[from] SecretError),
    #[error("{root:?} cannot be used as the bucket directory: {problem}")]
    Root { root: String, problem: String },
    #[error("{0:?} is not a domain: {1}")]
    Domain(Vec<String>, String),
    #[error(transparent)]
    Client(#[from] client::Error),
}

/// A running gateway.
#[derive(Debug)]
pub struct S3Gateway {
    address: SocketAddr,
    certificate: Option<ServerCertificate>,
    stop: CancellationToken,
    server_task: JoinHandle<()>,
    delivery_task: JoinHandle<()>,
    client: Client,
}

impl S3Gateway {
    /// Connects to the cluster and starts serving. The user in `config` is ignored: the gateway connects as the
    /// superuser, so that it can act for the user of each access key.
    #[boxed]
    pub async fn start(settings: S3Settings, config: client::Config) -> Result<Self, Error> {
        settings.check()?;
        let certificate = settings.tls.as_ref().map(ServerCertificate::open).transpose()?;
        let recorder = Arc::new(RequestRecorder { metrics: S3Metrics::new(), log: open_access_log(&settings)? });
        let sealing_key = SealingKey::load(&settings.secrets_key)?;
        let superuser = User { uid: 0, gid: 0, groups: Vec::new() };
        let host = config.host.clone();
        let client = Client::connect(client::Config { user: superuser, ..config }).await?;
        let root = ensure_root(&client, &settings.root).await?;
        let identities = Identities::new(client.clone(), sealing_key.clone());
        let buckets = Buckets::new(client.clone(), settings.compatibility);
        let region = settings.region.clone();
        let md5_etags = settings.md5_etags;
        let stop = CancellationToken::new();
        let dispatcher = NotificationDispatcher::new(client.clone(), sealing_key.clone(), region.clone(), stop.clone());
        let rules_changed = dispatcher.waker();
        let context = OperationContext { buckets: buckets.clone(), root, region, md5_etags, rules_changed };
        let admission = Arc::new(RequestAdmission::new(&settings.limits));
        let authorizer = S3Authorizer { identities: identities.clone(), buckets: buckets.clone(), admission };
        let by_host = two_pass_service(&context, &authorizer, || parse_domains(&settings))?;
        let by_path = two_pass_service(&context, &authorizer, || Ok(None))?;
        let hosts = HostResolver::new(parse_domains(&settings)?, buckets.clone());
        let preflight = CorsHandler { buckets: buckets.clone() };
        let listener = TcpListener::bind(settings.listen)
            .await
            .map_err(|error| Error::Listen { address: settings.listen, error })?;
        let address = listener.local_addr().map_err(|error| Error::Listen { address: settings.listen, error })?;
        let server = S3Server {
            by_host,
            by_path,
            hosts,
            buckets,
            preflight,
            token_service: TokenService::new(client.clone(), identities.clone(), settings.max_credential_lifetime),
            identities,
            recorder,
            settings,
            requests: AtomicU64::new(0),
            id_prefix: request_id_prefix(),
        };
        info!(%address, tls = certificate.is_some(), "S3 gateway started");
        let server_task = tokio::spawn(server.run(listener, certificate.clone(), stop.clone()));
        let check = self_check::run(client.clone(), sealing_key, format!("the S3 gateway on {host} ({address})"));
        tokio::spawn(stop.clone().run_until_cancelled_owned(check));
        let delivery_task = tokio::spawn(dispatcher.run());
        Ok(Self { address, certificate, stop, server_task, delivery_task, client })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the server certificate, or `None` without TLS.
    pub fn certificate(&self) -> Option<ServerCertificate> {
        self.certificate.clone()
    }

    /// Stops the gateway, after waiting a limited time for requests in progress.
    pub async fn shutdown(self) {
        self.stop.cancel();
        // A panic of a task has been reported by the runtime.
        self.server_task.await.ok();
        self.delivery_task.await.ok();
        if let Err(error) = self.client.close().await {
            debug!(%error, "session did not close cleanly");
        }
    }
}

/// Returns the path of the bucket directory, creating the directory if it does not exist.
async fn ensure_root(client: &Client, root: &str) -> Result<Path, Error> {
    let invalid_root = |problem: String| Error::Root { root: root.to_owned(), problem };
    let path = Path::parse(root.as_bytes()).map_err(|error| invalid_root(error.to_string()))?;
    if path.is_root() {
        return Ok(path);
    }
    match client.stat(&path).await {
        Ok(attributes) if attributes.is_directory() => return Ok(path),
        Ok(_) => return Err(invalid_root("it is a file".to_owned())),
        Err(error) if error.code() == Code::NotFound => {}
        Err(error) => return Err(error.into()),
    }
    let options = MkdirOptions { parents: true, mode: ROOT_MODE, ..MkdirOptions::default() };
    client.mkdir(&path, options).await?;
    Ok(path)
}

/// Returns a service that passes the requests of [`LenientRoute`] to a second one.
fn two_pass_service(
    context: &OperationContext,
    authorizer: &S3Authorizer,
    domains: impl Fn() -> Result<Option<MultiDomain>, Error>,
) -> Result<S3Service, Error> {
    let mut service = service_builder(context.clone(), authorizer.clone(), domains()?);
    let second_pass = service_builder(context.clone(), authorizer.clone(), domains()?).build();
    service.set_route(LenientRoute { second_pass, compatibility: context.buckets.compatibility() });
    Ok(service.build())
}

fn service_builder(
    context: OperationContext,
    authorizer: S3Authorizer,
    domains: Option<MultiDomain>,
) -> S3ServiceBuilder {
    let mut config = S3Config::default();
    config.xml_max_body_size = document::MAX_LENGTH;
    config.aws_chunked_stream_max_chunk_size = MAX_CHUNK_SIZE;
    // `LenientRoute` limits the documents that it reads, and the operations of the second pass limit all other bodies.
    config.custom_route_max_body_size = None;
    // The gateway itself checks whether a length was declared.
    config.normalize_content_length = false;
    // Needed for URLs and forms. `signature::check` rejects version 2 in headers.
    config.enable_sig_v2 = true;
    // `signature::check` adds this header if the client signed `Date` instead. The signature still covers its value.
    config.unsigned_amz_header_allowlist = vec![signature::DATE.to_owned()];
    let mut builder = S3ServiceBuilder::new(context);
    builder.set_config(Arc::new(StaticConfigProvider::new(Arc::new(config))));
    builder.set_auth(authorizer.identities.clone());
    builder.set_access(authorizer);
    if let Some(domains) = domains {
        builder.set_host(domains);
    }
    builder
}

fn parse_domains(settings: &S3Settings) -> Result<Option<MultiDomain>, Error> {
    if settings.domains.is_empty() {
        return Ok(None);
    }
    let domains = MultiDomain::new(&settings.domains);
    domains.map(Some).map_err(|error| Error::Domain(settings.domains.clone(), error.to_string()))
}

fn open_access_log(settings: &S3Settings) -> Result<Option<AccessLog>, Error> {
    let Some(path) = &settings.access_log else { return Ok(None) };
    let result = AccessLog::open(path.clone());
    result.map(Some).map_err(|error| Error::AccessLog { path: path.display().to_string(), error })
}

/// Returns a random prefix that keeps request ids unique across restarts.
fn request_id_prefix() -> u32 {
    let mut bytes = [0; 4];
    match getrandom::fill(&mut bytes) {
        Ok(()) => u32::from_ne_bytes(bytes),
        Err(_) => std::process::id(),
    }
}
