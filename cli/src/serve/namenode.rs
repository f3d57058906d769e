//! `ashlar namenode`: runs a namenode.

use std::path::PathBuf;

use futures::TryFutureExt as _;
use namenode::{EncryptionSettings, EncryptionSettingsSource, Namenode, NamenodeConfig};
use prometheus_client::registry::Registry;

use super::{ServerArgs, hdfs, http};
use crate::base::exit::CliError;
use crate::base::readiness;
use crate::base::stop::ShutdownSignal;
use crate::config::{self, SettingOverride, addresses};

/// The configuration of a running namenode, with the flags of its start.
#[derive(Debug)]
pub(super) struct NamenodeConfigFile {
    pub(super) path: PathBuf,
    pub(super) overrides: Vec<SettingOverride>,
    pub(super) master_key_file: Option<PathBuf>,
}

impl EncryptionSettingsSource for NamenodeConfigFile {
    fn read(&self) -> Result<Option<EncryptionSettings>, String> {
        let file = config::load(&self.path, &self.overrides).map_err(|error| error.to_string())?;
        let mut settings = file.namenode.and_then(|settings| settings.keys.encryption);
        if let Some(key_file) = &self.master_key_file {
            settings.get_or_insert_default().master_key_file = Some(key_file.clone());
        }
        Ok(settings)
    }
}

pub(crate) async fn run(args: ServerArgs) -> Result<(), CliError> {
    let (file, path) = args.load("namenode")?;
    let (cluster, texts) = file.membership(&path)?;
    let namenodes = addresses(&path, &texts)?;
    let credentials = file.credentials(&path)?;
    let old_key = file.old_key()?;
    let Some(settings) = file.namenode.clone() else { return Err(file.wrong_role_error(&path, "namenode").into()) };
    let name = format!("nn{}", settings.member.node);

    let failed = |error: namenode::NamenodeStartError| CliError::Failed(format!("namenode {name}: {error}"));
    let mut registry = Registry::default();
    let mut stop = ShutdownSignal::listen()?;
    let starting =
        Namenode::start(NamenodeConfig { cluster, namenodes, credentials, old_key, settings }, &mut registry)
            .map_err(failed);
    let server = stop.run_startup(starting).await?;
    server.reload_master_keys_from(NamenodeConfigFile { path, overrides: args.set.clone(), master_key_file: None });
    let client = client::Config { namenodes: texts, ..file.client };
    let front_ends = async {
        let web = http::namenode(&file.http, registry, &server, client.clone()).await?;
        Ok::<_, CliError>((web, hdfs::embed(file.hdfs, &server, client).await?))
    };
    let (web, gateway) = match front_ends.await {
        Ok(front_ends) => front_ends,
        Err(failure) => {
            server.shutdown().await;
            return Err(failure);
        }
    };
    readiness::announce("namenode", &name, server.address())?;
    tokio::select! {
        failure = server.failed() => {
            tracing::error!(part = failure.part, reason = failure.reason, "the namenode failed");
            return Err(CliError::Failed(format!("namenode {name}: {failure}")));
        }
        reason = stop.recv() => tracing::info!(reason, "stopping"),
    }
    if let Some(gateway) = &gateway {
        gateway.shutdown().await;
    }
    if let Some(web) = web {
        web.close().await;
    }
    server.shutdown().await;
    Ok(())
}
