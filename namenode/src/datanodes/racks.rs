//! Resolves hosts to racks. The sources, by precedence, are the map (`rack_map`), the script (`rack_script`) and the
//! rack that the datanode reports.
//!
//! 1. A lookup never blocks. The script runs only when a datanode registers, and in [`refresh`].
//! 2. An invalid map or a failing script changes no known rack, even across a restart: the last valid map is stored.
//! 3. Host names are case-insensitive.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use nonpoison::{Mutex, MutexGuard};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::MAX_LABEL;
use crate::member::identity;
use crate::settings::NamenodeSettings;

/// A script that runs for longer is killed.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(10);
const SCRIPT_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The maximum number of hosts passed to one run of the script.
const SCRIPT_BATCH_SIZE: usize = 100;
/// The maximum number of hosts in the map, and in the cache of script results.
const MAX_HOSTS: usize = 100_000;
/// The size limits of the map file and of the script's output, in bytes.
const MAX_MAP_BYTES: u64 = 16 << 20;
const MAX_OUTPUT_BYTES: u64 = 64 << 10;

/// The name of the file in the namenode's directory that stores the last valid map.
const FALLBACK_FILE: &str = "rack_map";

/// The rack of each host. Keys from the map file are in lower case.
type RackMap = BTreeMap<String, String>;

#[derive(Debug)]
pub(crate) struct RackResolver {
    map: Option<PathBuf>,
    /// The namenode's directory.
    dir: PathBuf,
    script: Option<PathBuf>,
    table: Mutex<RackTable>,
}

#[derive(Debug, Default)]
struct RackTable {
    map: RackMap,
    /// Why the map could not be read at the last attempt.
    problem: Option<String>,
    /// The modification time of the file from which `map` was read.
    modified: Option<SystemTime>,
    /// The former racks of hosts that were removed from the map, kept until their datanodes register again.
    former_racks: RackMap,
    /// The map entries that have matched a lookup; `None` once the unmatched ones have been logged.
    matched_hosts: Option<BTreeSet<String>>,
    script_racks: RackMap,
    /// The hosts that the script has yet to resolve.
    unresolved_hosts: BTreeSet<String>,
}

impl RackResolver {
    /// Loads the rack map, or else the last valid copy. Fails with the map's error if there is no such copy.
    pub(crate) fn open(settings: &NamenodeSettings) -> Result<Self, String> {
        let dir = &settings.member.dir;
        let map = settings.datanodes.rack_map.clone();
        let script = settings.datanodes.rack_script.clone();
        let racks = Self { map, dir: dir.clone(), script, table: Mutex::default() };
        if let Err(problem) = racks.read_map() {
            let fallback = read(&dir.join(FALLBACK_FILE)).map_err(|_| problem.clone())?;
            error!(problem, "the rack map is invalid; using the last valid one");
            let mut table = racks.table();
            table.map = fallback;
            table.problem = Some(problem);
        }
        if racks.map.is_none() {
            // A map that was removed from the configuration is treated as if all hosts had left it.
            racks.table().former_racks = read(&dir.join(FALLBACK_FILE)).unwrap_or_default();
        }
        Ok(racks)
    }

    /// Returns why the current map file was rejected, if it was.
    pub(crate) fn problem(&self) -> Option<String> {
        self.table().problem.clone()
    }

    fn table(&self) -> MutexGuard<'_, RackTable> {
        self.table.lock()
    }

    /// Returns the rack of a host by name or IP address, from the map or from cached script results. On a miss, queues
    /// the host for the script and returns `None`.
    pub(super) fn lookup(&self, host: &str, ip: Option<&str>) -> Option<String> {
        let mut table = self.table();
        let names = [Some(host), ip].into_iter().flatten().map(str::to_lowercase);
        let map_entry = names
            .into_iter()
            .find_map(|name| table.map.get_key_value(&name).map(|(name, rack)| (name.clone(), rack.clone())));
        if let Some((name, rack)) = map_entry {
            if let Some(matched_hosts) = &mut table.matched_hosts {
                matched_hosts.insert(name);
            }
            return Some(rack);
        }
        if let Some(rack) = table.script_racks.get(host) {
            return Some(rack.clone());
        }
        if self.script.is_some() && !host.is_empty() && table.unresolved_hosts.len() < MAX_HOSTS {
            table.unresolved_hosts.insert(host.to_owned());
        }
        None
    }

    /// Returns whether the rack with which a datanode is registered is still correct.
    pub(super) fn is_current(&self, host: &str, ip: Option<&str>, rack: &str) -> bool {
        match self.lookup(host, ip) {
            Some(current_rack) => current_rack == rack,
            None => {
                let table = self.table();
                let mut names = [Some(host), ip].into_iter().flatten().map(str::to_lowercase);
                !names.any(|name| table.former_racks.get(&name).is_some_and(|former_rack| former_rack == rack))
            }
        }
    }

    /// Like [`Self::lookup`], but runs the script on a miss. Blocks the calling thread.
    fn resolve(&self, host: &str, ip: Option<&str>) -> Option<String> {
        if let Some(rack) = self.lookup(host, ip) {
            return Some(rack);
        }
        for name in [Some(host), ip].into_iter().flatten() {
            self.table().former_racks.remove(&name.to_lowercase());
        }
        self.script.as_ref()?;
        self.query_script(&[host.to_owned()]);
        self.lookup(host, ip)
    }

    /// Reloads the map if its file has been modified.
    fn read_map(&self) -> Result<(), String> {
        let Some(path) = &self.map else { return Ok(()) };
        let map_error = |error: std::io::Error| format!("rack_map {}: {error}", path.display());
        let metadata = fs::metadata(path).map_err(map_error)?;
        let modified = metadata.modified().map_err(map_error)?;
        if self.table().modified == Some(modified) {
            return Ok(());
        }
        let map = read(path)?;
        info!(hosts = map.len(), path = %path.display(), "rack map loaded");
        // Compare with the stored copy, because a host may have left the map while this process was down.
        let previous_map = read(&self.dir.join(FALLBACK_FILE)).unwrap_or_default();
        let lines: String = map.iter().map(|(host, rack)| format!("{host} {rack}\n")).collect();
        if let Err(error) = identity::replace(&self.dir, FALLBACK_FILE, &lines) {
            warn!(%error, "cannot store the fallback copy of the rack map");
        }
        let mut table = self.table();
        table.map = map;
        let former_racks: RackMap =
            previous_map.into_iter().filter(|(host, _)| !table.map.contains_key(host)).collect();
        table.former_racks.extend(former_racks);
        table.modified = Some(modified);
        table.matched_hosts = Some(BTreeSet::new());
        Ok(())
    }

    /// Logs the map entries that match no datanode, which may be misspelled. Does nothing until some entry has matched,
    /// because only the leader receives registrations.
    fn log_unmatched_entries(&self) {
        let mut table = self.table();
        if let Some(matched_hosts) = table.matched_hosts.take_if(|matched_hosts| !matched_hosts.is_empty()) {
            let unmatched_hosts: Vec<&String> =
                table.map.keys().filter(|name| !matched_hosts.contains(*name)).collect();
            if !unmatched_hosts.is_empty() {
                info!(strangers = ?unmatched_hosts, "rack map entries match no datanode");
            }
        }
    }

    /// Runs the script for `hosts` and caches the results. A failed run changes nothing (invariant 2).
    fn query_script(&self, hosts: &[String]) {
        let Some(script) = &self.script else { return };
        for hosts in hosts.chunks(SCRIPT_BATCH_SIZE) {
            match run_script(script, hosts) {
                Ok(racks) => {
                    let mut table = self.table();
                    table.unresolved_hosts.retain(|host| !hosts.contains(host));
                    let capacity = MAX_HOSTS.saturating_sub(table.script_racks.len());
                    table.script_racks.extend(hosts.iter().cloned().zip(racks).take(capacity));
                }
                Err(problem) => warn!(script = %script.display(), problem, "rack script failed"),
            }
        }
    }

    fn reload(&self) {
        self.log_unmatched_entries();
        let problem = self.read_map().err();
        if let Some(problem) = &problem {
            warn!(problem, "the rack map is invalid; using the last valid one");
        }
        self.table().problem = problem;
        let hosts = {
            let table = self.table();
            table.script_racks.keys().chain(&table.unresolved_hosts).cloned().collect::<Vec<_>>()
        };
        self.query_script(&hosts);
    }
}

/// Returns the rack of a registering datanode, or `reported_rack` if neither the map nor the script provides one.
pub(crate) async fn resolve_datanode(
    racks: &Arc<RackResolver>,
    host: &str,
    transfer: &str,
    reported_rack: String,
) -> String {
    let racks = Arc::clone(racks);
    let host = host.to_owned();
    let ip = ip_of(transfer).map(str::to_owned);
    let result = tokio::task::spawn_blocking(move || racks.resolve(&host, ip.as_deref())).await;
    result.ok().flatten().unwrap_or(reported_rack)
}

/// Reloads the map and reruns the script every `interval`, until `stop` is cancelled.
pub(crate) async fn refresh(racks: Arc<RackResolver>, interval: Duration, stop: CancellationToken) {
    if racks.map.is_none() && racks.script.is_none() {
        return;
    }
    while stop.run_until_cancelled(tokio::time::sleep(interval)).await.is_some() {
        let racks = Arc::clone(&racks);
        if let Err(error) = tokio::task::spawn_blocking(move || racks.reload()).await {
            warn!(%error, "rack refresh aborted");
        }
    }
}

/// Returns the IP address in a transfer address.
pub(super) fn ip_of(transfer: &str) -> Option<&str> {
    transfer.rsplit_once(':').map(|(ip, _)| ip.trim_start_matches('[').trim_end_matches(']'))
}

/// Reads and parses a map file, in any of the encodings that text editors commonly use.
pub(crate) fn read(path: &Path) -> Result<RackMap, String> {
    let map_error = |reason: &dyn std::fmt::Display| format!("rack_map {}: {reason}", path.display());
    let mut bytes = Vec::new();
    let file = fs::File::open(path).map_err(|error| map_error(&error))?;
    file.take(MAX_MAP_BYTES + 1).read_to_end(&mut bytes).map_err(|error| map_error(&error))?;
    if bytes.len() as u64 > MAX_MAP_BYTES {
        return Err(map_error(&format_args!("it is longer than {MAX_MAP_BYTES} bytes")));
    }
    let text = types::text::decode(&bytes).map_err(|error| map_error(&error))?;
    parse(&text).map_err(|(line, problem)| format!("rack_map {}:{line}: {problem}", path.display()))
}

/// Parses a map: a host or address and its rack on each line, with `#` for comments. An error has the line number and
/// the reason.
fn parse(text: &str) -> Result<RackMap, (usize, String)> {
    let mut map = RackMap::new();
    for (index, line) in text.lines().enumerate() {
        let line_error = |problem: String| (index + 1, problem);
        let line = line.split('#').next().unwrap_or_default();
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [host, rack] = fields[..] else {
            if fields.is_empty() {
                continue;
            }
            return Err(line_error(format!(
                "expected a host and its rack, such as dn1 /room1/rack7, not {:?}",
                line.trim()
            )));
        };
        validate_rack(rack).map_err(line_error)?;
        if map.insert(host.to_lowercase(), rack.to_owned()).is_some_and(|previous| previous != rack) {
            return Err(line_error(format!("{host} is already listed with another rack")));
        }
        if map.len() > MAX_HOSTS {
            return Err(line_error(format!("there are more than {MAX_HOSTS} hosts")));
        }
    }
    Ok(map)
}

fn validate_rack(rack: &str) -> Result<(), String> {
    match rack.len() {
        2..=MAX_LABEL if rack.starts_with('/') && !rack.contains(char::is_whitespace) => Ok(()),
        _ => Err(format!("{rack:?} is not a rack such as /room1/rack7")),
    }
}

/// Recognizes a script whose interpreter is not found, because its name ends with a carriage return.
fn line_end_problem(script: &Path) -> Option<&'static str> {
    let mut start = Vec::new();
    fs::File::open(script).ok()?.take(256).read_to_end(&mut start).ok()?;
    let first_line = start.split(|byte| *byte == b'\n').next()?;
    (first_line.starts_with(b"#!") && first_line.ends_with(b"\r"))
        .then_some("has CRLF line ends; convert it with dos2unix")
}

/// Returns why a script cannot be executed, or `None` if it can.
pub(crate) fn check_script(path: &Path) -> Option<String> {
    let problem = match fs::metadata(path) {
        Ok(script) if script.is_file() && script.permissions().mode() & 0o111 != 0 => {
            line_end_problem(path)?.to_owned()
        }
        Ok(_) => "is not executable; `chmod +x` it".to_owned(),
        Err(error) => error.to_string(),
    };
    Some(format!("rack_script {}: {problem}", path.display()))
}

/// Runs the script and returns one rack per host.
fn run_script(script: &Path, hosts: &[String]) -> Result<Vec<String>, String> {
    let mut command = Command::new(script);
    command.args(hosts).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().map_err(|error| {
        line_end_problem(script)
            .map_or_else(|| format!("it cannot be started: {error}"), |problem| format!("it {problem}"))
    })?;
    let deadline = Instant::now() + SCRIPT_TIMEOUT;
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status,
            Ok(None) if Instant::now() < deadline => std::thread::sleep(SCRIPT_POLL_INTERVAL),
            Ok(None) | Err(_) => {
                // Errors are ignored: the script may have exited meanwhile.
                let _ = child.kill();
                let _ = child.wait();
                return Err(format!("it did not finish within {SCRIPT_TIMEOUT:?}"));
            }
        }
    };
    if !status.success() {
        return Err(format!("it ended with {status}"));
    }
    let mut output = String::new();
    let stdout = child.stdout.take().expect("stdout is piped");
    stdout
        .take(MAX_OUTPUT_BYTES)
        .read_to_string(&mut output)
        .map_err(|error| format!("cannot read its output: {error}"))?;
    let racks: Vec<String> = output.split_whitespace().map(str::to_owned).collect();
    if racks.len() != hosts.len() {
        return Err(format!("it returned {} racks for {} hosts", racks.len(), hosts.len()));
    }
    racks.iter().try_for_each(|rack| validate_rack(rack))?;
    Ok(racks)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(directory: &Path, body: &str) -> PathBuf {
        let path = directory.join("racks.sh");
        fs::write(&path, format!("#!/bin/sh\n{body}\n")).expect("written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("permissions set");
        path
    }

    #[test]
    fn map_errors_name_their_line() {
        let map = parse("# racks\nDN1 /a\n127.0.0.2\t/b/c # the second\n\n").expect("a valid map");
        assert_eq!(map, RackMap::from([("dn1".into(), "/a".into()), ("127.0.0.2".into(), "/b/c".into())]));
        for (text, line) in
            [("dn1", 1), ("\ndn1 a", 2), ("dn1 /", 1), ("dn1 /a /b", 1), ("dn1 /a\n\nDn1 /b", 3), ("x /\u{a0}y", 1)]
        {
            assert_eq!(parse(text).expect_err(text).0, line, "{text:?}");
        }
    }

    #[test]
    fn map_overrides_script_and_matches_addresses() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let map = directory.path().join("map");
        fs::write(&map, "dn1 /mapped\n127.0.0.9 /by-address\n").expect("written");
        let rack_script = script(directory.path(), "for host in \"$@\"; do echo /script/$host; done");
        let dir = directory.path().to_owned();
        let settings = NamenodeSettings::default().but(|settings| {
            settings.datanodes.rack_map = Some(map);
            settings.datanodes.rack_script = Some(rack_script);
            settings.member.dir = dir;
        });
        let racks = RackResolver::open(&settings).expect("opened");
        assert_eq!(racks.lookup("dn1", None).as_deref(), Some("/mapped"));
        assert_eq!(racks.lookup("dn2", ip_of("127.0.0.9:9866")).as_deref(), Some("/by-address"));
        assert_eq!(racks.lookup("dn3", None), None, "a lookup must not wait for the script");
        assert_eq!(racks.resolve("dn2", None).as_deref(), Some("/script/dn2"));
        racks.reload();
        assert_eq!(racks.lookup("dn3", None).as_deref(), Some("/script/dn3"), "the miss queued the host");
    }

    /// Checks invariant 2.
    #[test]
    fn invalid_map_or_script_keeps_known_racks() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let map = directory.path().join("map");
        let dir = directory.path().to_owned();
        let settings = NamenodeSettings::default().but(|settings| {
            settings.datanodes.rack_map = Some(map.clone());
            settings.member.dir = dir;
        });
        assert!(RackResolver::open(&settings).expect_err("the map file is missing").contains("rack_map"));
        fs::write(&map, "dn1 /a\n").expect("written");
        let rack_script = Some(script(directory.path(), "exit 1"));
        let settings = settings.but(|settings| settings.datanodes.rack_script = rack_script);
        let racks = RackResolver::open(&settings).expect("opened");
        fs::write(&map, "dn1 rubbish\n").expect("written");
        fs::File::options()
            .append(true)
            .open(&map)
            .and_then(|file| file.set_modified(SystemTime::UNIX_EPOCH))
            .expect("mtime set");
        racks.reload();
        assert_eq!(racks.lookup("dn1", None).as_deref(), Some("/a"));
        assert!(racks.problem().expect("the map is invalid").contains("map:1: "));
        assert_eq!(racks.resolve("dn2", None), None);
        let racks = RackResolver::open(&settings).expect("a fallback copy exists");
        assert_eq!(racks.lookup("dn1", None).as_deref(), Some("/a"));
    }

    #[test]
    fn host_removed_from_map_must_register_again() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let map = directory.path().join("map");
        let write = |text: &str, mtime_secs: u64| {
            fs::write(&map, text).expect("written");
            let time = SystemTime::UNIX_EPOCH + Duration::from_secs(mtime_secs);
            fs::File::options().append(true).open(&map).and_then(|file| file.set_modified(time)).expect("mtime set");
        };
        write("\u{feff}DN1 /a\ndn2 /b\n", 1);
        let dir = directory.path().to_owned();
        let racks = RackResolver::open(&NamenodeSettings::default().but(|settings| {
            settings.datanodes.rack_map = Some(map.clone());
            settings.member.dir = dir;
        }))
        .expect("opened");
        assert!(
            racks.is_current("dn1", None, "/a")
                && racks.is_current("Dn2", None, "/b")
                && !racks.is_current("dn1", None, "/c")
        );
        write("dn1 /a\n", 2);
        racks.reload();
        assert!(racks.is_current("dn1", None, "/a") && !racks.is_current("dn2", None, "/b"));
        assert_eq!(racks.resolve("dn2", None), None, "the reported rack applies");
        assert!(racks.is_current("dn2", None, "/b"));

        let settings = NamenodeSettings::default().but(|settings| settings.member.dir = directory.path().to_owned());
        let racks = RackResolver::open(&settings).expect("no map is configured");
        assert!(!racks.is_current("dn1", None, "/a"));
    }

    #[test]
    fn invalid_script_output_is_rejected() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let hosts = ["dn1".to_owned(), "dn2".to_owned()];
        for body in ["echo /a", "echo /a; echo /b; echo /c", "echo a; echo b", "echo /a; echo /b; exit 3"] {
            assert!(run_script(&script(directory.path(), body), &hosts).is_err(), "{body}");
        }
        assert_eq!(
            run_script(&script(directory.path(), "echo /a /b"), &hosts),
            Ok(vec!["/a".to_owned(), "/b".to_owned()])
        );
    }
}
