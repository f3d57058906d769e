//! Sets and clears the encryption key of a directory.

use client::{Client, Config, DirectoryKeyMode};
use types::Path;

use crate::base::exit::CliError;
use crate::base::output::CommandOutput;
use crate::cluster::directory_keys::describe_other_keys;
use crate::cluster::remote::RemotePath;
use crate::cluster::session;

pub(super) async fn set(
    config: Config,
    key: &str,
    directory: Option<RemotePath>,
    require: Option<bool>,
) -> Result<(), CliError> {
    if key.is_empty() {
        return Err(CliError::Usage("key: the name is empty; to remove the key, use unset".to_owned()));
    }
    let path = directory.map_or_else(Path::root, |directory| directory.path);
    session::run(config, async |client| {
        let name = client.encryption_key_names(key).await?.into_iter().next().unwrap_or_else(|| key.to_owned());
        let status = client.status(&path).await?;
        let is_required = require.unwrap_or(status.is_key_required);
        let others = describe_other_keys(client, &path, Some(&name)).await;
        if is_required && !others.is_empty() {
            let problem = format!("cannot require the key {name} below {path}: {}", others.join("; "));
            return Err(CliError::Failed(format!(
                "{problem}; no file could be created there, so unset these keys first"
            )));
        }
        match require {
            Some(true) => client.set_directory_key_mode(&path, key, DirectoryKeyMode::Required).await?,
            Some(false) if status.is_key_required => {
                client.set_directory_key_mode(&path, key, DirectoryKeyMode::Default).await?
            }
            Some(false) | None => client.set_directory_key(&path, Some(key)).await?,
        }
        let line = match is_required {
            true => {
                format!("key {name} is required for new files below {path}; for existing ones, see ashlar admin fsck")
            }
            false => format!("key is {name} for new files below {path}; for existing ones, see ashlar fs encrypt"),
        };
        print(line, &others)
    })
    .await
}

pub(super) async fn unset(config: Config, directory: Option<RemotePath>) -> Result<(), CliError> {
    let path = directory.map_or_else(Path::root, |directory| directory.path);
    session::run(config, async |client: &Client| {
        client.set_directory_key(&path, None).await?;
        let inherited = client.directory_key(&path).await?;
        let line = match &inherited {
            Some((key, from)) => format!("{path} no longer sets key, and inherits {key} from {from}"),
            None => format!("{path} no longer sets key; its new files are not encrypted"),
        };
        print(line, &describe_other_keys(client, &path, inherited.as_ref().map(|(key, _)| key.as_str())).await)
    })
    .await
}

fn print(result: String, other_keys: &[String]) -> Result<(), CliError> {
    let mut out = CommandOutput::stdout();
    out.line(result)?;
    other_keys.iter().try_for_each(|line| out.line(line))?;
    out.flush()
}
