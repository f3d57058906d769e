//! `ashlar prepare datanode`: prepares a datanode's volume before each start.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use client::health::{Facts, leader_first};
use client::{Admin, Invitation, KeyPair, Service};
use types::Reason;

use super::{NodeArgs, OperatorAccess, exists, ignore_missing, needs_operator};
use crate::base::exit::CliError;
use crate::init::join_datanode::{self, NewDatanode};
use crate::init::layout;

/// The marker file with which an operator confirms the loss of a volume. It is created on the empty volume, so it
/// cannot apply to another one.
const CONSENT_FILE: &str = "replace-lost-volume";

#[derive(Debug, clap::Args)]
pub(super) struct PrepareDatanodeArgs {
    #[command(flatten)]
    node: NodeArgs,
    /// Host name of the datanode
    #[arg(long)]
    name: String,
    /// Address of any namenode
    #[arg(long, value_name = "HOST:PORT")]
    join: String,
}

pub(super) async fn prepare(args: &PrepareDatanodeArgs, operator: &OperatorAccess) -> Result<(), CliError> {
    let PrepareDatanodeArgs { node, name, join } = args;
    let directory = node.volume.join("node");
    if !exists(&directory)? {
        let staging = node.clear_staging()?;
        let request = NewDatanode {
            seed: join,
            name,
            listen: Some(&node.listen),
            http_port: None,
            rack: None,
            volumes: &[],
            invitation: Some(invite(args, operator).await?),
            credentials: None,
        };
        join_datanode::create(&staging, &request).await?;
        node.publish(&directory)?;
    }
    let consent = node.volume.join(CONSENT_FILE);
    ignore_missing(&consent, fs::remove_file(&consent))?;
    // Kubernetes may have made the key group-writable, which the datanode rejects.
    let key = directory.join(format!("{name}.key"));
    fs::set_permissions(&key, Permissions::from_mode(0o600)).map_err(|error| CliError::local(&key, &error))?;
    operator.edit(&layout::node_file(&directory, name))?.save_if_changed()
}

/// Creates an invitation. An existing key of that name is revoked only if no data depends on it, or if the operator has
/// consented.
async fn invite(
    PrepareDatanodeArgs { node, name, .. }: &PrepareDatanodeArgs,
    operator: &OperatorAccess,
) -> Result<Invitation, CliError> {
    let invitation = Invitation { cluster_key: operator.credentials.cluster_key, key_pair: KeyPair::generate() };
    let conflict = match Admin::unconnected(&operator.config).invite_node(name, &invitation, false).await {
        Err(error) if error.reason() == Some(Reason::AdminConflict) => error,
        invited => return Ok(invited.map(|_| invitation)?),
    };
    // Query the leader, because a follower's report may lack the datanode.
    let leader = Facts::ask_namenodes(&operator.config).await.leader_address();
    let leader = leader.ok_or_else(|| CliError::Failed("the namenodes have no leader".to_owned()))?;
    let admin = Admin::unconnected(&leader_first(&operator.config, Some(leader)));
    let mut previous = admin.report().await?;
    // The list is empty if an earlier attempt joined but never started, or if the datanode was forgotten.
    previous.retain(|datanode| datanode.host == *name);
    let (retired, active): (Vec<_>, Vec<_>) =
        previous.iter().partition(|datanode| datanode.service == Service::Decommissioned);
    let consent = node.volume.join(CONSENT_FILE);
    if !active.is_empty() && !exists(&consent)? {
        return Err(needs_operator(&format!(
            "the volume is empty, but {name} has stored data; mount its disk, or create {} if it is lost permanently",
            consent.display()
        )));
    }
    // Forget decommissioned predecessors, or the new datanode would inherit their service state.
    for datanode in retired {
        admin.forget(datanode.node).await?;
    }
    match admin.invite_node(name, &invitation, true).await {
        // The conflict need not have been an existing key. All share one reason, on which released programs rely.
        Err(error) if error.reason() == Some(Reason::AdminConflict) => {
            Err(CliError::Failed(format!("{conflict}; replacing its key failed too: {error}")))
        }
        invited => Ok(invited.map(|_| invitation)?),
    }
}
