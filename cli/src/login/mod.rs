//! `ashlar login`, `ashlar logout`, `ashlar whoami` and `ashlar credentials`.

mod credentials;
mod exchange;
mod new_config;
mod whoami;

use client::{Config, LoginError, PublicKey};
use client_config::{InteractiveLogin, LoginFile};

use crate::base::exit::{CliError, print_error, to_stderr};
use crate::base::output::CommandOutput;
use crate::cluster::args::ClusterArgs;
use crate::cluster::session;
use new_config::NewConfig;

pub(crate) use credentials::{CredentialsArgs, credentials};
pub(crate) use whoami::{WhoamiArgs, whoami};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The login is kept in $XDG_STATE_HOME/ashlar, by default ~/.local/state/ashlar. Commands, mounts and \
                        Python programs of this local user share it, and renew it."
)]
pub(crate) struct LoginArgs {
    /// Identity provider, if the cluster has several
    #[arg(long, value_name = "NAME")]
    provider: Option<String>,
    /// Public key of the cluster; with --cluster, this creates the configuration file
    #[arg(long, value_name = "KEY")]
    cluster_key: Option<PublicKey>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Debug, clap::Args)]
pub(crate) struct LogoutArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(crate) async fn log_in(mut args: LoginArgs) -> Result<(), CliError> {
    let new_config = match args.cluster_key {
        Some(cluster_key) => NewConfig::unless_present(&mut args.cluster, cluster_key)?,
        None => None,
    };
    let (config, file) = match &new_config {
        Some(new_config) => (new_config.client_config(), LoginFile::of_user(new_config.cluster_key)?),
        None => login_file(&args.cluster)?,
    };
    let accepted = session::until_interrupted(async {
        let login = InteractiveLogin::start(&config, file, args.provider.as_deref()).await.map_err(to_cli_error)?;
        to_stderr(&format!("Open {} in a browser, and confirm the code {}\n", login.url(), login.user_code()));
        login.finish().await.map_err(to_cli_error)
    });
    let accepted = accepted.await?;
    accepted.warnings.iter().for_each(|warning| print_error(&format!("warning: {warning}")));
    let account = accepted.account;
    new_config.map_or(Ok(()), NewConfig::write)?;
    let mut out = CommandOutput::stdout();
    out.line(format!("logged in as {} (uid {})", account.name, account.user.uid))?;
    out.flush()
}

pub(crate) async fn log_out(args: LogoutArgs) -> Result<(), CliError> {
    let (config, file) = login_file(&args.cluster)?;
    let logout = async { client_config::log_out(&config, &file).await.map_err(to_cli_error) };
    let report = session::until_interrupted(logout).await?;
    if let Some(error) = report.revocation_error {
        print_error(&format!("warning: the refresh token is deleted, but not revoked: {error}"));
    }
    let mut out = CommandOutput::stdout();
    match (report.name, report.sign_out_error) {
        (None, _) => out.line("not logged in")?,
        (Some(name), None) => out.line(format!("logged out {name}"))?,
        (Some(name), Some(error)) => {
            return Err(CliError::Failed(format!(
                "the login is deleted, but running programs can use it until it expires, or until `ashlar admin user \
                 logout {name}`: {error}"
            )));
        }
    }
    out.flush()
}

/// Returns the configuration of a person, and the location of the login that belongs to it.
fn login_file(cluster: &ClusterArgs) -> Result<(Config, LoginFile), CliError> {
    let (config, settings) = cluster.load(|file, path| {
        let has_credentials = file.credentials.has_key() || file.credentials.token_file.is_some();
        Ok(file.cluster_key.map(|cluster_key| (cluster_key, has_credentials.then(|| path.to_owned()))))
    })?;
    match settings {
        Some((cluster_key, None)) => Ok((config, LoginFile::of_user(cluster_key)?)),
        Some((_, Some(path))) => Err(CliError::Usage(format!(
            "{} has [credentials], so it uses no login; name a file with only `namenodes` and `cluster_key`",
            path.display()
        ))),
        None => Err(CliError::Usage(
            "a login needs the public key of the cluster; name a configuration file with `cluster_key`, or run ashlar \
             login --cluster HOST:PORT --cluster-key KEY"
                .to_owned(),
        )),
    }
}

fn to_cli_error(error: LoginError) -> CliError {
    match error {
        LoginError::Cluster(error) => error.into(),
        error => CliError::Failed(error.to_string()),
    }
}
