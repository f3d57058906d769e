//! `ashlar admin session`: the sessions of clients, and their locks.

use std::time::Duration;

use client::{ClientSession, Config, SessionId};
use serde::Serialize;

use super::admin;
use crate::base::confirm::confirm;
use crate::base::exit::CliError;
use crate::base::output::{Align, CommandOutput, Table, escape_name, local_minutes, rfc3339};

/// The idle time after which a client is presumed dead. A live client sends four keep-alives per `session_timeout`,
/// which is one minute by default.
const PRESUMED_DEAD_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug, clap::Args)]
pub(crate) struct SessionArgs {
    #[command(subcommand)]
    command: SessionCommand,
}

#[derive(Debug, clap::Subcommand)]
enum SessionCommand {
    /// List sessions and the files that they have locked
    Ls {
        /// Print a JSON array
        #[arg(long)]
        json: bool,
    },
    /// End a session and release its locks, leases and delegations
    End {
        /// Session ID, from `session ls`
        session: u64,
        /// Do not ask for confirmation, even if the client may still be running
        #[arg(short, long)]
        yes: bool,
    },
}

/// A record of the `--json` output. Its keys are a stable interface.
#[derive(Debug, Serialize)]
struct SessionJson<'a> {
    session: u64,
    client: &'a str,
    opened: String,
    silent_ms: u128,
    open_files: u32,
    locks: u32,
    locked: Vec<String>,
}

impl<'a> From<&'a ClientSession> for SessionJson<'a> {
    fn from(session: &'a ClientSession) -> Self {
        Self {
            session: session.id.get(),
            client: &session.client,
            opened: rfc3339(session.opened),
            silent_ms: session.silent.as_millis(),
            open_files: session.open_files,
            locks: session.locks,
            locked: session.locked.iter().map(|path| String::from_utf8_lossy(path).into_owned()).collect(),
        }
    }
}

pub(crate) async fn run(config: Config, args: SessionArgs) -> Result<(), CliError> {
    let admin = admin(&config);
    let mut out = CommandOutput::stdout();
    let sessions = admin.sessions().await?;
    match args.command {
        SessionCommand::Ls { json: true } => out.json(&sessions.iter().map(SessionJson::from).collect::<Vec<_>>())?,
        SessionCommand::Ls { json: false } => print(&sessions, &mut out)?,
        SessionCommand::End { session, yes } => {
            let target = sessions.iter().find(|target| target.id == SessionId::new(session));
            let target = target.ok_or_else(|| {
                CliError::Failed(format!("there is no session {session}; see ashlar admin session ls"))
            })?;
            if !yes && target.silent < PRESUMED_DEAD_AFTER {
                let client = &target.client;
                let idle_seconds = target.silent.as_secs();
                confirm(
                    &format!(
                        "{client} was active {idle_seconds} s ago, and loses its locks and uncommitted changes if it still runs"
                    ),
                    "nothing was changed",
                )?;
            }
            admin.end_session(target.id).await?;
            out.line(format!("session {session} has ended"))?;
        }
    }
    out.flush()
}

fn print(sessions: &[ClientSession], out: &mut CommandOutput) -> Result<(), CliError> {
    let mut table =
        Table::new(&[Align::Right, Align::Left, Align::Left, Align::Right, Align::Right, Align::Right, Align::Left]);
    table.row(["SESSION", "CLIENT", "OPENED", "SILENT", "FILES", "LOCKS", "LOCKED"]);
    for session in sessions {
        let locked = escape_name(&session.locked.join(&b", "[..]), out.is_terminal());
        table.row([
            session.id.get().to_string(),
            session.client.clone(),
            local_minutes(session.opened),
            format!("{}s", session.silent.as_secs()),
            session.open_files.to_string(),
            session.locks.to_string(),
            String::from_utf8_lossy(&locked).into_owned(),
        ]);
    }
    table.print(out)
}
