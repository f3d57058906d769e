//! `ashlar fs trash`

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;

use client::{Client, TrashItem};
use serde::Serialize;
use types::{Path, TrashId};

use super::rm::{self, DeletionTotals};
use crate::base::accounts::{uid, user};
use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::base::output::{Align, JsonArray, Output, Sizes, Table, local_minutes, rfc3339, shown};
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct TrashArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// List the items in the trash
    Ls(LsArgs),
    /// Restore items from the trash
    #[command(after_help = "A path selects the item last removed from it. Existing files are never overwritten.")]
    Restore(RestoreArgs),
    /// Permanently delete items in the trash
    Empty(EmptyArgs),
}

#[derive(Debug, clap::Args)]
struct Owner {
    /// Use the trash of this user, a local or cluster name or a uid; only the superuser may name another user
    #[arg(long)]
    user: Option<String>,
}

impl Owner {
    async fn of(&self, client: &Client) -> Result<u32, Failure> {
        match &self.user {
            Some(user) => uid(client, user).await,
            None => Ok(client.uid()),
        }
    }
}

#[derive(Debug, clap::Args)]
struct LsArgs {
    #[command(flatten)]
    owner: Owner,
    /// Use the trash of all users
    #[arg(long, conflicts_with = "user")]
    all: bool,
    #[command(flatten)]
    form: Form,
}

/// How items are shown.
#[derive(Debug, clap::Args)]
pub(crate) struct Form {
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON array with one object per line
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct RestoreArgs {
    #[command(flatten)]
    owner: Owner,
    #[command(flatten)]
    what: Restored,
}

/// What to put back, and where.
#[derive(Debug, clap::Args)]
pub(crate) struct Restored {
    /// Items to restore: original paths, or IDs from `trash ls`
    #[arg(required = true, value_name = "PATH|ITEM", value_parser = wanted())]
    items: Vec<ItemName>,
    /// Restore to this path instead of the original one
    #[arg(long, value_name = "PATH", value_parser = remote::argument())]
    to: Option<RemotePath>,
    /// Create missing parent directories
    #[arg(short, long)]
    parents: bool,
}

#[derive(Debug, clap::Args)]
struct EmptyArgs {
    #[command(flatten)]
    owner: Owner,
    /// Delete only these items: original paths, or IDs from `trash ls`
    #[arg(value_name = "PATH|ITEM", value_parser = wanted())]
    items: Vec<ItemName>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// How an argument names an item.
#[derive(Debug, Clone, PartialEq, Eq)]
enum ItemName {
    Item(TrashId),
    Path(Path),
}

fn wanted() -> impl clap::builder::TypedValueParser<Value = ItemName> {
    use clap::builder::TypedValueParser as _;
    clap::builder::OsStringValueParser::new().try_map(parse)
}

fn parse(text: OsString) -> Result<ItemName, String> {
    if text.as_bytes().starts_with(b"/") {
        return RemotePath::parse(text.as_bytes())
            .map(|path| ItemName::Path(path.path))
            .map_err(|error| error.to_string());
    }
    let number = text.to_str().and_then(|text| text.parse().ok().filter(|number| *number > 0));
    number.map(|number: u64| ItemName::Item(TrashId::new(number))).ok_or_else(|| {
        "neither a path, which starts with a slash, nor a number that `ashlar fs trash ls` shows".to_owned()
    })
}

pub(crate) async fn run(client: &Client, args: TrashArgs) -> Result<(), Failure> {
    match args.command {
        Command::Ls(args) => {
            let uid = if args.all { None } else { Some(args.owner.of(client).await?) };
            list(client, uid, &args.form).await
        }
        Command::Restore(args) => restore(client, args.owner.of(client).await?, args.what).await,
        Command::Empty(args) => empty(client, args).await,
    }
}

/// The keys are an interface.
#[derive(Debug, Serialize)]
struct Line {
    item: u64,
    uid: u32,
    path: String,
    removed: String,
    expires: String,
    kind: client::Kind,
    files: u64,
    bytes: u64,
    raw_bytes: u64,
}

impl Line {
    fn new(item: &TrashItem) -> Self {
        let DeletionTotals { files, bytes } = DeletionTotals::of(&item.attributes);
        let attributes = &item.attributes;
        let raw = attributes.length.get() * u64::from(attributes.replication);
        Self {
            item: item.item.get(),
            uid: item.uid,
            path: item.from.to_string(),
            removed: rfc3339(item.removed),
            expires: rfc3339(item.due),
            kind: attributes.kind,
            files,
            bytes,
            raw_bytes: attributes.usage.map_or(raw, |usage| usage.raw_bytes),
        }
    }
}

/// Shows what a user has in the trash, or all have.
pub(crate) async fn list(client: &Client, uid: Option<u32>, args: &Form) -> Result<(), Failure> {
    let mut out = Output::stdout();
    let sizes = Sizes::exact(args.bytes);
    let mut json = JsonArray::default();
    let mut table = Table::new(&[Align::Right, Align::Left, Align::Left, Align::Left, Align::Right, Align::Left]);
    if out.is_terminal() {
        table.row(["ITEM", "USER", "REMOVED", "EXPIRES", "SIZE", "PATH"]);
    }
    let (mut page, mut more) = client.trash_page(uid, None).await?;
    loop {
        for item in &page {
            if args.json {
                json.push(&mut out, &Line::new(item))?;
                continue;
            }
            let path = shown(item.from.to_string().as_bytes(), out.is_terminal());
            table.row([
                item.item.get().to_string(),
                user(item.uid),
                local_minutes(item.removed),
                local_minutes(item.due),
                sizes.show(DeletionTotals::of(&item.attributes).bytes),
                String::from_utf8_lossy(&path).into_owned(),
            ]);
        }
        if !more {
            break;
        }
        (page, more) = client.trash_page(uid, page.last()).await?;
    }
    if args.json {
        json.end(&mut out)?
    } else {
        table.print(&mut out)?
    }
    out.flush()
}

/// All that a user has in the trash.
async fn all(client: &Client, uid: u32) -> Result<Vec<TrashItem>, Failure> {
    let (mut items, mut more) = client.trash_page(Some(uid), None).await?;
    while more {
        let (mut page, follow) = client.trash_page(Some(uid), items.last()).await?;
        items.append(&mut page);
        more = follow;
    }
    Ok(items)
}

/// The item that is meant: of several that were at one path, the one removed last.
fn find(items: &[TrashItem], wanted: &ItemName) -> Result<TrashId, Failure> {
    match wanted {
        ItemName::Item(item) => Ok(*item),
        ItemName::Path(path) => {
            let found = items.iter().rfind(|item| item.from == path.into());
            let missing = || {
                let text = format!("{path}: the trash has no item from this path; see ashlar fs trash ls");
                Failure::Failed(text)
            };
            found.map(|item| item.item).ok_or_else(missing)
        }
    }
}

/// Puts back what a user has in the trash.
pub(crate) async fn restore(client: &Client, uid: u32, args: Restored) -> Result<(), Failure> {
    if args.to.is_some() && args.items.len() > 1 {
        return Err(Failure::Usage("--to takes one item; restore the others separately".to_owned()));
    }
    let by_path = args.items.iter().any(|wanted| matches!(wanted, ItemName::Path(_)));
    let items = if by_path { all(client, uid).await? } else { Vec::new() };
    let to = args.to.map(|to| to.path.into());
    let mut failures = Failures::default();
    for wanted in &args.items {
        let item = match find(&items, wanted) {
            Ok(item) => item,
            Err(failure) => {
                failures.add(failure)?;
                continue;
            }
        };
        if let Err(error) = client.restore_trash(uid, item, to.clone(), args.parents).await {
            failures.add(error.into())?;
        }
    }
    failures.result()
}

async fn empty(client: &Client, args: EmptyArgs) -> Result<(), Failure> {
    let uid = args.owner.of(client).await?;
    let items = all(client, uid).await?;
    let mut failures = Failures::default();
    let mut chosen = Vec::new();
    for wanted in &args.items {
        match find(&items, wanted) {
            Ok(item) => chosen.push(item),
            Err(failure) => failures.add(failure)?,
        }
    }
    if !args.yes {
        let doomed = items.iter().filter(|item| args.items.is_empty() || chosen.contains(&item.item));
        rm::confirm(doomed.map(|item| DeletionTotals::of(&item.attributes)).sum())?;
    }
    if args.items.is_empty() {
        client.empty_trash(uid, None).await?;
    }
    for item in chosen {
        if let Err(error) = client.empty_trash(uid, Some(item)).await {
            failures.add(error.into())?;
        }
    }
    failures.result()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_are_named_by_path_or_number() {
        let path = Path::parse(b"/a/b").expect("a path");
        assert_eq!(parse("/a//b".into()), Ok(ItemName::Path(path)));
        assert_eq!(parse("17".into()), Ok(ItemName::Item(TrashId::new(17))));
        for wrong in ["", "0", "-1", "a/b", "99999999999999999999999", "/../x"] {
            assert!(parse(wrong.into()).is_err(), "{wrong:?}");
        }
    }
}
