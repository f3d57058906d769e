//! `ashlar fs watch`: prints the events of a change feed.

mod cursor_file;
mod event_line;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use client::{Client, EventKind, FeedCursor, FeedEvent, FeedStart};

use self::cursor_file::CursorFile;
use crate::base::exit::CliError;
use crate::base::output::CommandOutput;
use crate::cluster::remote::{self, RemotePath};

#[derive(Debug, clap::Args)]
#[command(
    after_help = "The directory or one above it needs a feed; see `ashlar fs feed enable`. By default, only new changes are printed."
)]
pub(crate) struct WatchArgs {
    /// A directory; patterns are not expanded
    #[arg(value_parser = remote::argument())]
    path: RemotePath,
    /// Begin with the oldest event that the feed stores
    #[arg(long, group = "start")]
    from_oldest: bool,
    /// Begin with the first change after this snapshot of the directory
    #[arg(long, group = "start", value_name = "NAME")]
    from_snapshot: Option<String>,
    /// Begin after the event that has this cursor
    #[arg(long, group = "start")]
    cursor: Option<FeedCursor>,
    /// Resume from this local file if it exists, and save the position in it after each output
    #[arg(long, value_name = "FILE")]
    cursor_file: Option<PathBuf>,
    /// Print only these kinds of events
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(EventKind::ALL.map(EventKind::name)))]
    kind: Vec<String>,
    /// Exit after the events that exist already, instead of waiting for more
    #[arg(long)]
    once: bool,
    /// Print one JSON object per line
    #[arg(long)]
    json: bool,
}

impl WatchArgs {
    fn start(&self, saved: Option<FeedCursor>) -> FeedStart {
        match (saved.or(self.cursor), &self.from_snapshot) {
            (Some(cursor), _) => FeedStart::Cursor(cursor),
            (None, Some(name)) => FeedStart::Snapshot(name.clone()),
            (None, None) if self.from_oldest => FeedStart::Oldest,
            (None, None) => FeedStart::Now,
        }
    }

    fn selects(&self, event: &FeedEvent) -> bool {
        self.kind.is_empty() || self.kind.iter().any(|kind| kind == event.kind.name())
    }
}

pub(crate) async fn run(client: &Client, args: WatchArgs) -> Result<(), CliError> {
    let directory = &args.path.path;
    let format = if args.json { event_line::json } else { event_line::text };
    let mut cursor_file = CursorFile::open(args.cursor_file.clone())?;
    let mut out = CommandOutput::stdout();
    let first_page = client.read_events(directory, args.start(cursor_file.saved()), Duration::ZERO).await;
    let mut page = first_page.map_err(|error| cursor_file.explain(error))?;
    let initial_end = page.end.next;
    loop {
        page.events.retain(|event| args.selects(event));
        page.events.iter().try_for_each(|event| out.line(format(directory, event)))?;
        // The output comes first: after a crash in between, events are repeated instead of lost.
        out.flush()?;
        let is_done = args.once && page.cursor.next >= initial_end;
        if is_done || !page.events.is_empty() || cursor_file.is_due() {
            cursor_file.save(page.cursor)?;
        }
        if is_done {
            return Ok(());
        }
        let next_page = client.read_events(directory, FeedStart::Cursor(page.cursor), Duration::MAX).await;
        page = next_page.map_err(|error| cursor_file.explain(error))?;
    }
}
