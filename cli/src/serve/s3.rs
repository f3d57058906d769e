//! `ashlar s3`: runs an S3 gateway. Also sets one up for `quickstart`, with these files:
//!
//! ```text
//! D/node-s3.toml   the gateway            D/secrets.key   seals the secrets of access keys
//! D/s3.env         for S3 clients: the endpoint, and the key of the user who started the cluster
//! ```

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use access_keys::SealingKey;
use client::{Client, User};
use s3_gateway::{S3Gateway, S3Settings};
use types::Code;

use super::{ServerArgs, certificate};
use crate::base::exit::CliError;
use crate::base::readiness;
use crate::base::stop::ShutdownSignal;
use crate::config;
use crate::init::s3_files::{node_file, secrets_file};

pub(crate) async fn run(args: ServerArgs) -> Result<(), CliError> {
    let (file, path) = args.load("s3")?;
    let namenodes = file.required_namenodes(&path)?;
    let Some(settings) = file.s3 else { return Err(file.wrong_role_error(&path, "s3").into()) };
    let config = client::Config { namenodes, ..file.client };
    let mut stop = ShutdownSignal::listen()?;
    let server = stop.run_startup(start(settings, config)).await?;
    readiness::announce("s3", "gateway", server.address())?;
    let reason = stop.recv().await;
    tracing::info!(reason, "stopping");
    server.shutdown().await;
    Ok(())
}

pub(crate) async fn start(settings: S3Settings, config: client::Config) -> Result<S3Gateway, CliError> {
    let start_result = S3Gateway::start(settings, config.clone()).await;
    let gateway = start_result.map_err(|error| CliError::Failed(format!("s3 gateway: {error}")))?;
    certificate::watch(gateway.certificate(), "S3 gateway", gateway.address(), &config);
    Ok(gateway)
}

/// Starts the gateway of a quickstart cluster, and creates an access key for the current user.
pub(crate) async fn quickstart(dir: &Path, address: SocketAddr, client: client::Config) -> Result<S3Gateway, CliError> {
    let path = node_file(dir);
    let file = config::load(&path, &[])?;
    let Some(settings) = file.s3 else { return Err(file.wrong_role_error(&path, "s3").into()) };
    let region = settings.region.clone();
    let gateway = start(S3Settings { listen: address, ..settings }, client.clone()).await?;
    let scheme = if file_has_tls(&path)? { "https" } else { "http" };
    let endpoint = format!("{scheme}://{}", gateway.address());
    match ensure_access_key(dir, client, &endpoint, &region).await {
        Ok(()) => Ok(gateway),
        Err(failure) => {
            gateway.shutdown().await;
            Err(failure)
        }
    }
}

fn file_has_tls(path: &Path) -> Result<bool, CliError> {
    Ok(config::load(path, &[])?.s3.is_some_and(|settings| settings.tls.is_some()))
}

/// Registers an access key for the current user, which is generated at the first start and kept in `s3.env`.
///
/// The file is written first and both steps are idempotent, so the next start completes an interrupted one.
async fn ensure_access_key(dir: &Path, config: client::Config, endpoint: &str, region: &str) -> Result<(), CliError> {
    let path = dir.join("s3.env");
    let secret_error = |error: access_keys::SecretError| CliError::Failed(error.to_string());
    let (id, secret) = match read_saved_key(&path)? {
        Some(saved_key) => saved_key,
        None => {
            let (id, secret) = access_keys::generate().map_err(secret_error)?;
            (id, secret.to_string())
        }
    };
    let text = format!(
        "# For S3 clients: set -a; . {}\nexport AWS_ENDPOINT_URL={endpoint}\nexport AWS_ACCESS_KEY_ID={id}\n\
         export AWS_SECRET_ACCESS_KEY={secret}\nexport AWS_DEFAULT_REGION={region}\nexport AWS_REGION={region}\n",
        path.display()
    );
    write_private(&path, &text).map_err(|error| CliError::local(&path, &error))?;
    let user = config.user.clone();
    let superuser = User { uid: 0, gid: 0, groups: Vec::new() };
    let client = Client::connect(client::Config { user: superuser, ..config }).await?;
    let sealing_key = SealingKey::load(&secrets_file(dir)).map_err(secret_error)?;
    let sealed_secret = sealing_key.seal(&id, &secret).map_err(secret_error)?;
    let result = match client.objects().put_access_key(&id, &user, sealed_secret).await {
        // An earlier start has registered the key.
        Err(error) if error.code() == Code::Exists => Ok(()),
        result => result,
    };
    client.close().await?;
    Ok(result?)
}

/// Reads the access key ID and the secret from `s3.env`. Returns `None` if the file or either value is missing.
fn read_saved_key(path: &Path) -> Result<Option<(String, String)>, CliError> {
    let text = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(CliError::local(path, &error)),
    };
    Ok(shell_variable(&text, "AWS_ACCESS_KEY_ID").zip(shell_variable(&text, "AWS_SECRET_ACCESS_KEY")))
}

/// Returns the address at which S3 was last served, according to `s3.env`.
pub(crate) fn last_address(dir: &Path) -> Option<String> {
    let endpoint = shell_variable(&fs::read_to_string(dir.join("s3.env")).ok()?, "AWS_ENDPOINT_URL")?;
    endpoint.split_once("://").map(|(_, address)| address.to_owned())
}

/// Returns the value that a shell script assigns to the variable `name`.
fn shell_variable(text: &str, name: &str) -> Option<String> {
    let lines = text.lines().map(|line| line.trim_start_matches("export ").trim());
    lines.filter_map(|line| line.split_once('=')).find(|(key, _)| *key == name).map(|(_, value)| value.to_owned())
}

/// Atomically replaces a file with one that only its owner can read.
fn write_private(path: &Path, text: &str) -> std::io::Result<()> {
    let temp_path = path.with_extension("env.new");
    let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temp_path)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temp_path, path)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::init::s3_files::prepare;

    #[test]
    fn saved_key_and_gateway_files_are_reused() {
        let dir = tempfile::tempdir().expect("a directory");
        let env = dir.path().join("s3.env");
        assert_eq!(read_saved_key(&env).expect("readable"), None);
        assert_eq!(last_address(dir.path()), None);
        let text =
            "export AWS_ENDPOINT_URL=http://[::1]:9000\nexport AWS_ACCESS_KEY_ID=A\nexport AWS_SECRET_ACCESS_KEY=b=c\n";
        write_private(&env, text).expect("written");
        assert_eq!(last_address(dir.path()).as_deref(), Some("[::1]:9000"));
        assert_eq!(read_saved_key(&env).expect("readable"), Some(("A".to_owned(), "b=c".to_owned())));
        prepare(dir.path(), "namenodes = [\"127.0.0.1:1\"]\n").expect("created");
        let original_key = fs::read(secrets_file(dir.path())).expect("the file exists");
        prepare(dir.path(), "").expect("idempotent");
        assert_eq!(fs::read(secrets_file(dir.path())).expect("the file exists"), original_key);
        let file = config::load_as_written(&node_file(dir.path())).expect("valid configuration");
        let settings = file.s3.expect("an s3 section");
        assert_eq!(settings.secrets_key, secrets_file(dir.path()), "the path must resolve relative to the file");
    }
}
