//! The options of `admin target add` that describe a target.

use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use event_targets::{
    ClientCertificate, KafkaLogin, KafkaSettings, SaslMechanism, TargetCredential, TargetSettings, WebhookSettings,
};

use crate::base::exit::{CliError, reason};

const MAX_FILE_BYTES: u64 = 64 << 10;

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("kind").required(true))]
pub(super) struct TargetOptions {
    /// Post the events to this URL
    #[arg(long, value_name = "URL", group = "kind")]
    webhook: Option<String>,
    /// File with the webhook's signing secret in Base64 [default: keep the present one, or generate one]
    #[arg(long, value_name = "FILE", conflicts_with = "kafka")]
    secret_file: Option<PathBuf>,
    /// File with a bearer token for the webhook
    #[arg(long, value_name = "FILE", conflicts_with = "kafka")]
    token_file: Option<PathBuf>,
    /// Maximum number of records in one request to the webhook
    #[arg(long, value_name = "N", default_value_t = 1, conflicts_with = "kafka")]
    batch: u16,
    /// Maximum number of requests that one bucket has in flight to the webhook; each key keeps its order [default: 1]
    #[arg(long, value_name = "N", conflicts_with = "kafka")]
    parallel: Option<u16>,
    /// Time for one request [default: 20s]
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    timeout: Option<Duration>,
    /// Produce the events to Kafka, through these brokers
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',', group = "kind", requires = "topic")]
    kafka: Vec<String>,
    /// Kafka topic; it must exist
    #[arg(long, conflicts_with = "webhook")]
    topic: Option<String>,
    /// Connect to the brokers with TLS
    #[arg(long, conflicts_with = "webhook")]
    tls: bool,
    /// Authenticate to the brokers with this mechanism
    #[arg(long, value_name = "MECHANISM", ignore_case = true, conflicts_with = "webhook")]
    #[arg(requires_all = ["sasl_user", "sasl_password_file"])]
    sasl: Option<SaslChoice>,
    /// User name for SASL
    #[arg(long, value_name = "NAME", requires = "sasl", conflicts_with = "webhook")]
    sasl_user: Option<String>,
    /// File with the password for SASL
    #[arg(long, value_name = "FILE", requires = "sasl", conflicts_with = "webhook")]
    sasl_password_file: Option<PathBuf>,
    /// File with the certificates to trust, in PEM [default: those of each gateway's system]
    #[arg(long, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// File with the client certificate that the gateways present, in PEM
    #[arg(long, value_name = "FILE")]
    cert_file: Option<PathBuf>,
    /// File with the key of that certificate, in PEM [default: the file of the certificate]
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum SaslChoice {
    Plain,
    #[value(name = "scram-sha-256")]
    ScramSha256,
    #[value(name = "scram-sha-512")]
    ScramSha512,
}

impl TargetOptions {
    /// Reads the files that the options name. `default_secret` is called for a webhook without `--secret-file`.
    pub(super) fn into_settings(
        self,
        default_secret: impl FnOnce() -> TargetCredential,
    ) -> Result<TargetSettings, CliError> {
        let authorities = self.ca_file.as_deref().map(read_authorities).transpose()?;
        let read_certificate = |file: &Path| ClientCertificate::read(file, self.key_file.as_deref().unwrap_or(file));
        let certificate = self.cert_file.as_deref().map(read_certificate).transpose();
        let certificate = certificate.map_err(|error| CliError::Usage(error.to_string()))?;
        let timeout = self.timeout.map(|timeout| timeout.as_secs().try_into().unwrap_or(u16::MAX));
        if let Some(url) = self.webhook {
            return Ok(TargetSettings::Webhook(WebhookSettings {
                url: TargetCredential(url),
                secret: self
                    .secret_file
                    .as_deref()
                    .map(read_signing_secret)
                    .transpose()?
                    .unwrap_or_else(default_secret),
                token: self.token_file.as_deref().map(read_token).transpose()?,
                batch: self.batch,
                authorities,
                timeout,
                certificate,
                parallel: self.parallel.filter(|parallel| *parallel != 1),
            }));
        }
        let mechanism = self.sasl.map(|choice| match choice {
            SaslChoice::Plain => SaslMechanism::Plain,
            SaslChoice::ScramSha256 => SaslMechanism::ScramSha256,
            SaslChoice::ScramSha512 => SaslMechanism::ScramSha512,
        });
        let login = match (mechanism, self.sasl_user, self.sasl_password_file) {
            (Some(mechanism), Some(user), Some(file)) => {
                Some(KafkaLogin { mechanism, user, password: read_credential(&file)? })
            }
            _ => None,
        };
        let brokers = self.kafka.iter().map(|broker| broker.trim().to_owned()).collect();
        Ok(TargetSettings::Kafka(KafkaSettings {
            brokers,
            topic: self.topic.unwrap_or_default(),
            tls: self.tls,
            authorities,
            login,
            timeout,
            certificate,
        }))
    }
}

fn read_authorities(path: &Path) -> Result<String, CliError> {
    let pem = event_targets::read_authorities(path).map_err(CliError::Usage)?;
    if pem.len() as u64 > MAX_FILE_BYTES { Err(too_large(path)) } else { Ok(pem) }
}

fn too_large(path: &Path) -> CliError {
    CliError::Usage(format!("{}: exceeds {MAX_FILE_BYTES} bytes; keep only what this target needs", path.display()))
}

/// Reads Base64, which `openssl` breaks into lines.
fn read_signing_secret(path: &Path) -> Result<TargetCredential, CliError> {
    one_line(path, &read_text(path)?.split_whitespace().collect::<String>())
}

fn read_token(path: &Path) -> Result<TargetCredential, CliError> {
    one_line(path, types::secret::bearer_token(&read_text(path)?))
}

fn read_credential(path: &Path) -> Result<TargetCredential, CliError> {
    one_line(path, read_text(path)?.trim())
}

fn one_line(path: &Path, line: &str) -> Result<TargetCredential, CliError> {
    if line.is_empty() || line.contains(char::is_control) {
        return Err(CliError::Usage(format!("{}: expected one line of text", path.display())));
    }
    Ok(TargetCredential(line.to_owned()))
}

fn read_text(path: &Path) -> Result<String, CliError> {
    let failure = |cause: String| CliError::Usage(format!("{}: {cause}", path.display()));
    let mut bytes = Vec::new();
    let length = File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    if length.map_err(|error| failure(reason(&error)))? as u64 > MAX_FILE_BYTES {
        return Err(too_large(path));
    }
    types::text::decode(&bytes).map_err(|error| failure(error.to_string()))
}
