//! `bench s3`: compares the gateway with a minimal HTTP server that streams the same bytes over loopback.
//!
//! Every request is presigned, so that the gateway verifies a signature for each, as it does for real clients.

mod baseline;
mod connection;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use access_keys::SealingKey;
use anyhow::anyhow;
use bytes::Bytes;
use client::User;
use http::Method;
use s3_gateway::{Presign, S3Gateway, S3Settings, TlsSettings};
use tls_trust::TrustedAuthorities;
use tokio::sync::Mutex;
use tokio_rustls::TlsConnector;
use types::{ByteSize, Path};

use super::limits::CHUNK_BYTES;
use super::load::run_concurrently;
use super::report::{BenchReporter, BenchSample, Measurement};
use super::testbed::{BenchClusterSize, ScratchDirArgs, Testbed};
use baseline::BaselineServer;
use connection::{BenchEndpoint, BenchHttpConnection};

const REGION: &str = "us-east-1";
/// The number of keys per page of a listing.
const KEYS_PER_PAGE: u64 = 1000;
/// The number of concurrent puts that create the keys for the listing.
const CONCURRENT_PUTS: u32 = 256;

#[derive(Debug, clap::Args)]
pub(crate) struct S3Args {
    /// Size of each large object
    #[arg(long, default_value = "64MiB")]
    size: ByteSize,
    /// Number of large objects per run
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..))]
    objects: u64,
    /// Number of concurrent transfers of large objects
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=256))]
    streams: u32,
    /// Size of each small object
    #[arg(long, default_value = "4KiB")]
    small: ByteSize,
    /// Number of small objects per run
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    count: u64,
    /// Number of connections for small objects
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=1024))]
    connections: u32,
    /// Number of keys to list
    #[arg(long, default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    keys: u64,
    /// Disable MD5 in the gateway
    #[arg(long)]
    without_md5: bool,
    /// Use HTTPS, with this self-signed certificate for 127.0.0.1; the limits stay without it
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// Private key of the certificate
    #[arg(long, value_name = "FILE", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// Number of runs of each measurement; the median is reported
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    runs: u32,
    #[command(flatten)]
    pub(super) scratch: ScratchDirArgs,
}

/// A running gateway with the bucket and the credentials that the benchmark uses.
struct S3Benchmark<'a> {
    args: &'a S3Args,
    testbed: &'a Testbed,
    gateway: S3Gateway,
    endpoint: BenchEndpoint,
    bucket: String,
    access_key: String,
    secret: String,
}

impl S3Args {
    pub(super) const CLUSTER_SIZE: BenchClusterSize = BenchClusterSize { namenodes: 1, datanodes: 3 };

    pub(super) async fn measure(&self, testbed: &Testbed, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let bench = S3Benchmark::start(self, testbed).await?;
        let result = bench.measure(reporter).await;
        bench.gateway.shutdown().await;
        result
    }
}

impl<'a> S3Benchmark<'a> {
    async fn start(args: &'a S3Args, testbed: &'a Testbed) -> anyhow::Result<Self> {
        let connector = args.tls_certificate.as_deref().map(trusting_connector).transpose()?;
        let tls = args.tls_certificate.clone().zip(args.tls_key.clone());
        let secrets_key = testbed.local().join("secrets.key");
        let sealing_key = SealingKey::create(&secrets_key)?;
        let (access_key, secret) = access_keys::generate()?;
        let superuser = User { uid: 0, gid: 0, groups: Vec::new() };
        let client = testbed.connect().await?.as_user(superuser.clone());
        client.objects().put_access_key(&access_key, &superuser, sealing_key.seal(&access_key, &secret)?).await?;
        let bucket = format!("bench-{}", std::process::id());
        let scratch: Path = testbed.path(&bucket)?;
        let base = testbed.base();
        client.mkdir(base, client::MkdirOptions { parents: true, ..client::MkdirOptions::default() }).await?;
        client.objects().create_bucket(&bucket, &scratch, 0o700).await?;
        let settings = S3Settings {
            listen: ([127, 0, 0, 1], 0).into(),
            tls: tls.map(|(certificate, key)| TlsSettings { certificate, key }),
            secrets_key,
            root: base.to_string(),
            region: REGION.to_owned(),
            md5_etags: !args.without_md5,
            ..S3Settings::default()
        };
        let gateway = S3Gateway::start(settings, testbed.config()).await?;
        client.close().await?;
        let endpoint = BenchEndpoint { address: gateway.address(), tls: connector };
        Ok(Self { args, testbed, gateway, endpoint, bucket, access_key, secret: secret.to_string() })
    }

    async fn measure(&self, reporter: &mut BenchReporter) -> anyhow::Result<()> {
        let baseline = BaselineServer::start(self.args.size).await?;
        self.create_keys().await?;
        let mut baselines = vec![Vec::new(); 2];
        let mut samples = vec![Vec::new(); 5];
        // Warm up, so that the machine has touched the memory that the objects will occupy.
        self.measure_large(&Method::PUT, None).await?;
        let mut first_gets = Vec::new();
        for _ in 0..self.args.runs {
            // Datanodes bypass the page cache for large objects, so the first GET reads from the disk.
            self.testbed.flush_dirty_pages().await?;
            first_gets.push(self.measure_large(&Method::GET, None).await?);
            for (index, method) in [Method::GET, Method::PUT].iter().enumerate() {
                self.testbed.flush_dirty_pages().await?;
                baselines[index].push(self.measure_large(method, Some(&baseline)).await?);
                self.testbed.flush_dirty_pages().await?;
                samples[index].push(self.measure_large(method, None).await?);
            }
            self.testbed.flush_dirty_pages().await?;
            samples[2].push(self.measure_small(&Method::PUT).await?);
            samples[3].push(self.measure_small(&Method::GET).await?);
            samples[4].push(self.measure_listing().await?);
        }
        baseline.stop().await?;
        let baselines = [("limit.http_get", &baselines[0]), ("limit.http_put", &baselines[1])]
            .map(|(metric, samples)| Measurement::new(metric, "MB/s", samples));
        for (baseline, (metric, samples)) in baselines.iter().zip([("s3.get", &samples[0]), ("s3.put", &samples[1])]) {
            reporter.print(baseline)?;
            reporter.print(&Measurement::new(metric, "MB/s", samples).with_baseline(baseline))?;
        }
        reporter.print(&Measurement::new("s3.first_get", "MB/s", &first_gets))?;
        reporter.print(&Measurement::new("s3.small_put", "ops/s", &samples[2]))?;
        reporter.print(&Measurement::new("s3.small_get", "ops/s", &samples[3]))?;
        reporter.print(&Measurement::new("s3.list", "keys/s", &samples[4]))
    }

    /// Measures transfers of the large objects, using the baseline server if given and otherwise the gateway.
    async fn measure_large(&self, method: &Method, baseline: Option<&BaselineServer>) -> anyhow::Result<BenchSample> {
        let baseline = baseline.map(|server| BenchEndpoint { address: server.address(), tls: None });
        let connections = connect(baseline.as_ref().unwrap_or(&self.endpoint), self.args.streams).await?;
        let length = self.args.size.get();
        let targets: Vec<String> = (0..self.args.objects)
            .map(|index| self.presigned_target(method, &format!("large/{index}"), &[]))
            .collect::<anyhow::Result<_>>()?;
        let method = method.clone();
        let targets = Arc::new(targets);
        let chunk = Bytes::from(vec![7; CHUNK_BYTES]);
        let meter = self.testbed.meter();
        let histogram =
            run_concurrently(&connections, self.args.streams, self.args.objects, move |connection, index| {
                let method = method.clone();
                let targets = Arc::clone(&targets);
                let chunk = chunk.clone();
                async move {
                    let target = &targets[index as usize];
                    let received_bytes = connection.lock().await.transfer(&method, target, (&chunk, length)).await?;
                    anyhow::ensure!(
                        method != Method::GET || received_bytes == length,
                        "received {received_bytes} of {length} bytes"
                    );
                    Ok(())
                }
            })
            .await?;
        let cost = meter.stop();
        Ok(BenchSample::from_bytes(length * self.args.objects, cost.seconds, cost.cpu).with_latencies(&histogram))
    }

    async fn measure_small(&self, method: &Method) -> anyhow::Result<BenchSample> {
        let connections = connect(&self.endpoint, self.args.connections).await?;
        let length = self.args.small.get();
        let count = self.args.count;
        let chunk = Bytes::from(vec![7; usize::try_from(length)?]);
        let targets: Vec<String> = (0..count)
            .map(|index| self.presigned_target(method, &format!("small/{}/{index}", index % 16), &[]))
            .collect::<anyhow::Result<_>>()?;
        let method = method.clone();
        let targets = Arc::new(targets);
        let meter = self.testbed.meter();
        let histogram = run_concurrently(&connections, self.args.connections, count, move |connection, index| {
            let method = method.clone();
            let targets = Arc::clone(&targets);
            let chunk = chunk.clone();
            async move {
                let target = &targets[index as usize];
                let received_bytes = connection.lock().await.transfer(&method, target, (&chunk, length)).await?;
                anyhow::ensure!(
                    method != Method::GET || received_bytes == length,
                    "received {received_bytes} of {length} bytes"
                );
                Ok(())
            }
        })
        .await?;
        let cost = meter.stop();
        Ok(BenchSample::from_ops(count, cost.seconds, cost.cpu).with_latencies(&histogram))
    }

    /// Creates the keys for the listing through the client library.
    async fn create_keys(&self) -> anyhow::Result<()> {
        let client = self.testbed.connect().await?;
        let bucket = self.bucket.clone();
        run_concurrently(std::slice::from_ref(&client), CONCURRENT_PUTS, self.args.keys, move |client, index| {
            let bucket = bucket.clone();
            async move {
                let key = format!("keys/{:03}/{index:09}", index % 100);
                client.objects().put(&bucket, key.as_bytes(), Bytes::new(), Default::default()).await?;
                Ok(())
            }
        })
        .await?;
        Ok(client.close().await?)
    }

    /// Measures a complete listing that follows continuation tokens.
    async fn measure_listing(&self) -> anyhow::Result<BenchSample> {
        let mut connection = BenchHttpConnection::open(&self.endpoint).await?;
        let page = KEYS_PER_PAGE.to_string();
        let mut listed_keys = 0;
        let mut token = None::<String>;
        let meter = self.testbed.meter();
        loop {
            let mut query = vec![("list-type", "2"), ("prefix", "keys/"), ("max-keys", page.as_str())];
            query.extend(token.as_deref().map(|token| ("continuation-token", token)));
            let text = connection.get_text(&self.presigned_target(&Method::GET, "", &query)?).await?;
            listed_keys += text.matches("<Contents>").count() as u64;
            token = text_between(&text, "<NextContinuationToken>", "</NextContinuationToken>");
            if token.is_none() {
                break;
            }
        }
        let cost = meter.stop();
        anyhow::ensure!(listed_keys == self.args.keys, "listed {listed_keys} of {} keys", self.args.keys);
        Ok(BenchSample::from_ops(listed_keys, cost.seconds, cost.cpu))
    }

    /// Returns the path and query of a presigned request.
    fn presigned_target(&self, method: &Method, key: &str, query: &[(&str, &str)]) -> anyhow::Result<String> {
        let endpoint = format!("http://{}", self.gateway.address());
        let presign = Presign {
            endpoint: &endpoint,
            region: REGION,
            access_key: &self.access_key,
            secret: &self.secret,
            method: method.as_str(),
            bucket: &self.bucket,
            key,
            query,
            now: SystemTime::now(),
            lifetime: Duration::from_secs(3600),
        };
        let url = presign.url()?;
        url.strip_prefix(&endpoint).map(str::to_owned).ok_or_else(|| anyhow!("{url} is elsewhere"))
    }
}

fn trusting_connector(certificate: &std::path::Path) -> anyhow::Result<TlsConnector> {
    let pem = tls_trust::read_authorities(certificate).map_err(|problem| anyhow!(problem))?;
    Ok(Arc::new(TrustedAuthorities::from_pem(&pem)?.into_client_config()).into())
}

async fn connect(endpoint: &BenchEndpoint, count: u32) -> anyhow::Result<Vec<Arc<Mutex<BenchHttpConnection>>>> {
    let mut connections = Vec::new();
    for _ in 0..count {
        connections.push(Arc::new(Mutex::new(BenchHttpConnection::open(endpoint).await?)));
    }
    Ok(connections)
}

fn text_between(text: &str, prefix: &str, suffix: &str) -> Option<String> {
    let (content, _) = text.split_once(prefix)?.1.split_once(suffix)?;
    Some(content.to_owned())
}
