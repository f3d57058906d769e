//! `ashlar fs ls`

use client::{Attributes, Client, Entry, Kind, Place};
use types::Code;

use super::object::{Object, mode_text};
use super::walk::LongPath;
use crate::base::accounts::{group, load_cluster_users, user};
use crate::base::exit::Failure;
use crate::base::failures::Failures;
use crate::base::output::{Align, JsonArray, Output, Sizes, Table, local_minutes, shown};
use crate::cluster::remote::{self, Follow, Found, RemotePath};

#[derive(Debug, clap::Args)]
pub(crate) struct LsArgs {
    /// Directories or files
    #[arg(default_value = "/", value_parser = remote::argument())]
    paths: Vec<RemotePath>,
    /// Also show mode, replication, owner, group, size and time
    #[arg(short, long)]
    long: bool,
    /// List directories recursively
    #[arg(short = 'R', long)]
    recursive: bool,
    /// List directories themselves, not their contents
    #[arg(short, long)]
    directory: bool,
    /// Show sizes in bytes instead of KiB, MiB, GiB
    #[arg(long)]
    bytes: bool,
    /// Print a JSON array with one object per line
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(client: &Client, args: LsArgs) -> Result<(), Failure> {
    let mut failures = Failures::default();
    let follow = if args.long || args.directory { Follow::Never } else { Follow::IfPossible };
    let found = remote::expand_following(client, &args.paths, follow, &mut failures).await?;
    if args.long && !args.json && !found.is_empty() {
        load_cluster_users(client).await?;
    }
    let headings = found.len() > 1 || args.recursive;
    let mut lister = Lister { client, args, out: Output::stdout(), json: JsonArray::default(), begun: false };

    let (directories, files): (Vec<_>, Vec<_>) =
        found.into_iter().partition(|found| found.attributes.is_directory() && !lister.args.directory);
    lister.named(&files)?;
    for directory in directories {
        if let Err(failure) = lister.directory(&directory, headings, &mut failures).await {
            lister.out.flush()?;
            failures.add(failure)?;
        }
    }
    let Lister { args, mut out, json, .. } = lister;
    if args.json {
        json.end(&mut out)?;
    }
    out.flush()?;
    failures.result()
}

/// A line to print.
struct Row<'e> {
    name: Vec<u8>,
    path: LongPath,
    attributes: &'e Attributes,
}

struct Lister<'c> {
    client: &'c Client,
    args: LsArgs,
    out: Output,
    json: JsonArray,
    /// Something was printed, so that a heading needs an empty line before it.
    begun: bool,
}

impl Lister<'_> {
    /// What the arguments name themselves, by their whole paths.
    fn named(&mut self, found: &[Found]) -> Result<(), Failure> {
        let rows = found.iter().map(|found| {
            let path = LongPath::from(&found.path);
            Row { name: path.as_bytes().to_vec(), path, attributes: &found.attributes }
        });
        self.print(&rows.collect::<Vec<_>>())
    }

    async fn directory(&mut self, top: &Found, headings: bool, failures: &mut Failures) -> Result<(), Failure> {
        let named = LongPath::from(&top.path);
        // In reverse order: the next directory is at the end.
        let mut left = vec![(top.place(), named.clone())];
        while let Some((place, path)) = left.pop() {
            let below = match self.one_directory(&place, &path, headings).await {
                Ok(below) => below,
                // The top was named; what is missing below it has been removed meanwhile.
                Err(ListError::Client(error)) if path != named && remote::is_absent(&error) => continue,
                Err(ListError::Client(error)) => {
                    self.out.flush()?;
                    failures.add(error.about(&path).into())?;
                    continue;
                }
                Err(ListError::Ours(failure)) => return Err(failure),
            };
            if self.args.recursive {
                left.extend(below.into_iter().rev());
            }
        }
        Ok(())
    }

    /// Prints one directory page by page; yields the directories in it.
    async fn one_directory(
        &mut self,
        place: &Place,
        path: &LongPath,
        heading: bool,
    ) -> Result<Vec<(Place, LongPath)>, ListError> {
        let mut listing = match self.client.list(place).await {
            Err(error) if error.code() == Code::Denied && !self.args.long && !self.args.json => {
                return self.names(place, path, heading).await.map(|()| Vec::new());
            }
            listing => listing?,
        };
        self.heading(path, heading)?;
        let mut below = Vec::new();
        while let Some(page) = listing.next_page().await? {
            let rows = page.iter().map(|Entry { name, attributes }| {
                let slash: &[u8] = if attributes.is_directory() { b"/" } else { b"" };
                Row { name: [name.as_bytes(), slash].concat(), path: path.join(name), attributes }
            });
            let rows: Vec<_> = rows.collect();
            self.print(&rows)?;
            if self.args.recursive {
                let directories = rows.into_iter().filter(|row| row.attributes.is_directory());
                below.extend(directories.map(|row| (row.attributes.inode.into(), row.path)));
            }
        }
        Ok(below)
    }

    /// Prints the names in a directory that may be read, but not searched.
    async fn names(&mut self, place: &Place, path: &LongPath, heading: bool) -> Result<(), ListError> {
        let (mut entries, mut more) = self.client.list_readable(place, &[]).await?;
        self.heading(path, heading)?;
        loop {
            for entry in &entries {
                self.out.line(shown(entry.name.as_bytes(), self.out.is_terminal()))?;
                self.begun = true;
            }
            let Some(last) = entries.last().filter(|_| more) else { return Ok(()) };
            (entries, more) = self.client.list_readable(place, last.name.as_bytes()).await?;
        }
    }

    fn heading(&mut self, path: &LongPath, wanted: bool) -> Result<(), Failure> {
        if !wanted || self.args.json {
            return Ok(());
        }
        if self.begun {
            self.out.line("")?;
        }
        self.begun = true;
        self.out.line([&shown(path.as_bytes(), self.out.is_terminal()), &b":"[..]].concat())
    }

    fn print(&mut self, rows: &[Row<'_>]) -> Result<(), Failure> {
        if self.args.json {
            return rows
                .iter()
                .try_for_each(|row| self.json.push(&mut self.out, &Object::new(row.path.as_bytes(), row.attributes)));
        }
        self.begun |= !rows.is_empty();
        let terminal = self.out.is_terminal();
        if !self.args.long {
            return rows.iter().try_for_each(|row| self.out.line(shown(&row.name, terminal)));
        }
        let sizes = Sizes::exact(self.args.bytes);
        let mut table = Table::new(&[Align::Left, Align::Right, Align::Left, Align::Left, Align::Right, Align::Left]);
        for row in rows {
            table.row(long_cells(row.attributes, sizes));
        }
        for (line, Row { name, attributes, .. }) in table.lines().into_iter().zip(rows) {
            self.out.text(line)?;
            self.out.text("  ")?;
            match &attributes.target {
                Some(target) => {
                    self.out.text(shown(name, terminal))?;
                    self.out.text(" -> ")?;
                    self.out.line(shown(target, terminal))?;
                }
                None => self.out.line(shown(name, terminal))?,
            }
        }
        Ok(())
    }
}

/// Everything of a long line but the name, which need not be text.
fn long_cells(attributes: &Attributes, sizes: Sizes) -> [String; 6] {
    let directory = attributes.is_directory();
    [
        // As with coreutils: a plus says that there is more to know.
        mode_text(attributes.kind, attributes.mode)
            + if attributes.access_acl || attributes.default_acl { "+" } else { "" },
        if attributes.kind == Kind::File { attributes.replication.to_string() } else { "-".to_owned() },
        user(attributes.uid),
        group(attributes.gid),
        if directory { "-".to_owned() } else { sizes.show(attributes.length.get()) },
        local_minutes(attributes.mtime),
    ]
}

enum ListError {
    Client(client::Error),
    Ours(Failure),
}

impl From<client::Error> for ListError {
    fn from(error: client::Error) -> Self {
        Self::Client(error)
    }
}

impl From<Failure> for ListError {
    fn from(failure: Failure) -> Self {
        Self::Ours(failure)
    }
}
