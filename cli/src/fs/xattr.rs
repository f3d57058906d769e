//! `ashlar fs getfattr` and `ashlar fs setfattr`: show and change extended attributes.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use client::{Client, XattrMode};

use crate::base::exit::CliError;
use crate::base::failures::FailureTracker;
use crate::base::output::{CommandOutput, escape_name};
use crate::cluster::remote::{self, RemotePath, ResolvedPath};

#[derive(Debug, clap::Args)]
pub(crate) struct GetfattrArgs {
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Print only the raw value of this attribute
    #[arg(short, long)]
    name: Option<OsString>,
    /// Also print values; binary values are shown in hexadecimal
    #[arg(short, long, conflicts_with = "name")]
    dump: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SetfattrArgs {
    /// Files and directories
    #[arg(required = true, value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Attribute to set; its name starts with user., or for root also with trusted. or security.
    #[arg(short, long, required_unless_present = "remove", conflicts_with = "remove")]
    name: Option<OsString>,
    /// Value, up to 64 KiB
    #[arg(short, long, default_value = "")]
    value: OsString,
    /// Attribute to remove
    #[arg(short = 'x', long)]
    remove: Option<OsString>,
}

pub(crate) async fn get(client: &Client, args: GetfattrArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    let mut out = CommandOutput::stdout();
    for entry in remote::expand_all(client, &args.paths, &mut failures).await? {
        let result = match &args.name {
            Some(name) => print_value(client, &entry, name.as_bytes(), &mut out).await,
            None => print_all(client, &entry, args.dump, &mut out).await,
        };
        if let Err(failure) = result {
            out.flush()?;
            failures.add(failure)?;
        }
    }
    out.flush()?;
    failures.result()
}

async fn print_value(
    client: &Client,
    entry: &ResolvedPath,
    name: &[u8],
    out: &mut CommandOutput,
) -> Result<(), CliError> {
    out.raw(client.xattr(entry.place(), name).await?)
}

/// Prints all attributes in the format of getfattr(1), but without quoting names.
async fn print_all(client: &Client, entry: &ResolvedPath, dump: bool, out: &mut CommandOutput) -> Result<(), CliError> {
    let names = client.xattr_names(entry.place()).await?;
    if names.is_empty() {
        return Ok(());
    }
    let is_terminal = out.is_terminal();
    out.line([b"# file: ".to_vec(), escape_name(&entry.path.to_bytes(), is_terminal)].concat())?;
    for name in names {
        let mut line = escape_name(&name, is_terminal);
        if dump {
            line.push(b'=');
            line.extend(value_text(&client.xattr(entry.place(), &name).await?).into_bytes());
        }
        out.line(line)?;
    }
    out.line("")
}

fn value_text(value: &[u8]) -> String {
    match str::from_utf8(value) {
        Ok(text) if !text.chars().any(char::is_control) => format!("{text:?}"),
        _ => value.iter().fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}")),
    }
}

pub(crate) async fn set(client: &Client, args: SetfattrArgs) -> Result<(), CliError> {
    let mut failures = FailureTracker::default();
    for entry in remote::expand_all(client, &args.paths, &mut failures).await? {
        let result = match (&args.remove, &args.name) {
            (Some(name), _) => client.remove_xattr(entry.place(), name.as_bytes()).await,
            (None, Some(name)) => {
                client.set_xattr(entry.place(), name.as_bytes(), args.value.as_bytes(), XattrMode::Any).await
            }
            (None, None) => unreachable!("clap requires --name or --remove"),
        };
        if let Err(error) = result {
            failures.add(error.into())?;
        }
    }
    failures.result()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_print_as_text_or_hex() {
        assert_eq!(value_text(b"plain \"text\""), r#""plain \"text\"""#);
        assert_eq!(value_text(&[0, 255]), "0x00ff");
    }
}
