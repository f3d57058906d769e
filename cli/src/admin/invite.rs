//! `ashlar admin invite`: creates the invitation with which a new node joins the cluster.

use std::net::SocketAddr;
use std::path::PathBuf;

use client::{Admin, Config, Invitation, KeyPair};

use super::key::client_file::cluster_key;
use crate::base::exit::CliError;
use crate::base::output::{CommandOutput, local_minutes};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The invitation is printed as one line on standard output, only once. It lets one node register its key within a day. \
                  Anyone who has it can use it, so treat it like a password. A new invitation for the same name revokes it, as does `ashlar \
                  admin expel NAME`."
)]
pub(crate) struct InviteArgs {
    /// Name of the new node
    name: String,
    /// Invite a reinstalled node: it gets a new key and keeps its disks, and its old key is revoked
    #[arg(long)]
    replace: bool,
}

pub(crate) async fn run(config: Config, file: Option<PathBuf>, args: InviteArgs) -> Result<(), CliError> {
    let InviteArgs { name, replace } = args;
    let Some(cluster_key) = cluster_key(file.as_deref())? else {
        let seed = config.namenodes.first().map_or("ADDRESS", String::as_str);
        let text = format!(
            "this cluster has no keys, so a new node needs no invitation; on its machine: ashlar init DIRECTORY --join {seed} \
             --datanode {name}"
        );
        return Err(CliError::Failed(text));
    };
    let invitation = Invitation { cluster_key, key_pair: KeyPair::generate() };
    let expires_at = Admin::unconnected(&config).invite_node(&name, &invitation, replace).await?;
    let seed = &config.namenodes[0];
    let is_loopback = seed.parse().is_ok_and(|seed: SocketAddr| seed.ip().is_loopback());
    let listen = if is_loopback { "" } else { " --listen ITS-ADDRESS:9866" };
    print_instructions(&format!(
        "{name} may join once, until {}. On its machine, run this, and paste the line below, which is not shown again:\n  \
         ashlar init DIRECTORY --join {seed} --datanode {name}{listen} --invitation -",
        local_minutes(expires_at)
    ));
    let mut out = CommandOutput::stdout();
    out.line(invitation.to_text())?;
    out.flush()
}

/// Prints to stderr, so that stdout holds only the invitation and can be piped to the new node.
fn print_instructions(text: &str) {
    crate::base::exit::to_stderr(&format!("{text}\n"));
}
