//! Sets up logging. Logs go to stderr, as text on a terminal and as JSON otherwise. `quickstart` also logs to a file,
//! and a background mount to the system log.

use std::fs::File;
use std::io::{self, IsTerminal as _};

use serde::{Deserialize, Serialize};
use syslog_tracing::{Facility, Syslog};
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::fmt::format::{FmtSpan, FormatFields, debug_fn};
use tracing_subscriber::layer::{Layer, SubscriberExt as _};
use tracing_subscriber::util::SubscriberInitExt as _;
use types::{Printable, printable_json};

use super::exit::CliError;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(crate) enum LogFormat {
    /// Text on a terminal, otherwise JSON
    #[default]
    Auto,
    /// Human-readable text
    Human,
    /// One JSON object per line
    Json,
}

/// Builds the log filter from the first of these that is set: the flag, `RUST_LOG`, the configuration file, `default`.
pub(crate) fn filter(flag: Option<&str>, file: Option<&str>, default: &str) -> Result<EnvFilter, CliError> {
    let environment = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty());
    let (text, source) = match (flag, environment.as_deref(), file) {
        (Some(text), _, _) => (text, "--log-level"),
        (None, Some(text), _) => (text, "RUST_LOG"),
        (None, None, Some(text)) => (text, "log.level of the configuration"),
        (None, None, None) => (default, "the default"),
    };
    // The S3 library logs whole requests, with their customer keys and tokens.
    // rustls warns of each handshake in which a client has sent an address as the server's name, and then ignores that name.
    let silenced =
        ["s3s=off", "rustls::msgs::handshake=error"].map(|text| text.parse().expect("the directive is valid"));
    EnvFilter::try_new(text).map(|filter| silenced.into_iter().fold(filter, EnvFilter::add_directive)).map_err(
        |error| {
            CliError::Usage(format!(
                "{source}: {text:?} is not a log filter: {error}; write a level such as info or debug"
            ))
        },
    )
}

fn stderr_layer<S>(format: LogFormat) -> Box<dyn Layer<S> + Send + Sync>
where
    S: tracing::Subscriber + for<'a> tracing_subscriber::registry::LookupSpan<'a>,
{
    let is_terminal = io::stderr().is_terminal();
    // If the terminal is closed, reporting the write error to it would end the process.
    let layer = tracing_subscriber::fmt::layer().log_internal_errors(false);
    let layer = layer.with_span_events(FmtSpan::NONE);
    let is_human = match format {
        LogFormat::Auto => is_terminal,
        LogFormat::Human => true,
        LogFormat::Json => false,
    };
    match is_human {
        true => layer.with_writer(io::stderr).with_ansi(is_terminal).fmt_fields(printable_fields()).boxed(),
        false => layer.with_writer(|| PrintableJson(io::stderr())).json().flatten_event(true).boxed(),
    }
}

/// Formats the fields of an event as `message key=value`, escaped.
fn printable_fields() -> impl for<'a> FormatFields<'a> + Send + Sync + 'static {
    debug_fn(|out, field, value| {
        let value = format!("{value:?}");
        match field.name() {
            "message" => write!(out, "{} ", Printable::new(&value)),
            // The origin of an event from the `log` crate.
            name if name.starts_with("log.") => Ok(()),
            name => write!(out, "{name}={} ", Printable::new(&value)),
        }
    })
}

/// Escapes the JSON that is written to it. Each write is a whole line.
struct PrintableJson<W>(W);

impl<W: io::Write> io::Write for PrintableJson<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.0.write_all(printable_json(&String::from_utf8_lossy(line)).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Logs to stderr.
pub(crate) fn to_stderr(filter: EnvFilter, format: LogFormat) {
    tracing_subscriber::registry().with(stderr_layer(format).with_filter(filter)).init();
}

/// Logs to a file as JSON, and also prints errors to stderr.
pub(crate) fn to_file(file: File, filter: EnvFilter) {
    #[expect(clippy::disallowed_types, reason = "tracing-subscriber takes this mutex as a writer")]
    let writer = std::sync::Mutex::new(PrintableJson(file));
    let json = tracing_subscriber::fmt::layer().json().flatten_event(true).with_writer(writer);
    tracing_subscriber::registry()
        .with(json.with_filter(filter))
        .with(stderr_layer(LogFormat::Human).with_filter(EnvFilter::new("error,s3s=off,fuser=off")))
        .init();
}

/// Logs to the system log, and to stderr for as long as the process has one.
pub(crate) fn to_system_log(filter: EnvFilter) {
    let writer = Syslog::new(c"ashlar", syslog_tracing::Options::LOG_PID, Facility::Daemon);
    let layer = tracing_subscriber::fmt::layer().without_time().with_ansi(false).fmt_fields(printable_fields());
    let system_log = layer.with_writer(writer.expect("a process opens the system log once"));
    tracing_subscriber::registry().with(filter).with(system_log).with(stderr_layer(LogFormat::Auto)).init();
}
