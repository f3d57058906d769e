//! Where machines stand. The rack of a host is what the map says (`rack_map`), else what the script says (`rack_script`), else
//! what its datanode says of itself.
//!
//! 1. Looking a rack up waits for nothing: the script runs for a datanode that registers, and in [`refresh`].
//! 2. A map or a script that fails changes nothing that is known, also not over a restart: the last good map is kept.
//! 3. Names of hosts have no case.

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
use crate::settings::Settings;

/// A script that runs for longer is killed.
const SCRIPT_DEADLINE: Duration = Duration::from_secs(10);
const SCRIPT_LOOK: Duration = Duration::from_millis(10);
/// Hosts that a script is asked about at once, and those that are remembered.
const SCRIPT_HOSTS: usize = 100;
const MAX_HOSTS: usize = 100_000;
/// A map, and an answer of a script, is at most so long.
const MAX_MAP: u64 = 16 << 20;
const MAX_ANSWER: u64 = 64 << 10;

/// The last valid map, in the directory of the namenode.
const LAST_GOOD: &str = "rack_map";

/// Hosts, in lower case, and their racks.
type Map = BTreeMap<String, String>;

#[derive(Debug)]
pub(crate) struct Racks {
    map: Option<PathBuf>,
    /// Of the namenode.
    dir: PathBuf,
    script: Option<PathBuf>,
    known: Mutex<RackTable>,
}

#[derive(Debug, Default)]
struct RackTable {
    map: Map,
    /// Why the map could not be read at the last attempt.
    problem: Option<String>,
    /// When the file was changed that the map is from.
    modified: Option<SystemTime>,
    /// What a map before said of hosts that are in none any more, until their datanodes register again.
    dropped: Map,
    /// Names of the map that somebody has; none once the others were told.
    found: Option<BTreeSet<String>>,
    scripted: Map,
    /// Hosts that the script has not been asked about.
    wanted: BTreeSet<String>,
}

impl Racks {
    /// Fails with what is wrong with the map, if there never was a good one.
    pub(crate) fn open(settings: &Settings) -> Result<Self, String> {
        let dir = &settings.member.dir;
        let map = settings.datanodes.rack_map.clone();
        let script = settings.datanodes.rack_script.clone();
        let racks = Self { map, dir: dir.clone(), script, known: Mutex::default() };
        if let Err(problem) = racks.read_map() {
            let kept = read(&dir.join(LAST_GOOD)).map_err(|_| problem.clone())?;
            error!(problem, "the rack map is invalid; using the last valid one");
            let mut known = racks.known();
            (known.map, known.problem) = (kept, Some(problem));
        }
        if racks.map.is_none() {
            // The map was taken out of the configuration: as if all hosts had left it.
            racks.known().dropped = read(&dir.join(LAST_GOOD)).unwrap_or_default();
        }
        Ok(racks)
    }

    /// Why the present map is not in use, if it is not.
    pub(crate) fn problem(&self) -> Option<String> {
        self.known().problem.clone()
    }

    fn known(&self) -> MutexGuard<'_, RackTable> {
        self.known.lock()
    }

    /// The rack of a machine with this name and, if it is known, this IP address; none if only it itself can say.
    pub(super) fn of(&self, host: &str, ip: Option<&str>) -> Option<String> {
        let mut known = self.known();
        let names = [Some(host), ip].into_iter().flatten().map(str::to_lowercase);
        let mapped = names
            .into_iter()
            .find_map(|name| known.map.get_key_value(&name).map(|(name, rack)| (name.clone(), rack.clone())));
        if let Some((name, rack)) = mapped {
            if let Some(found) = &mut known.found {
                found.insert(name);
            }
            return Some(rack);
        }
        if let Some(rack) = known.scripted.get(host) {
            return Some(rack.clone());
        }
        if self.script.is_some() && !host.is_empty() && known.wanted.len() < MAX_HOSTS {
            known.wanted.insert(host.to_owned());
        }
        None
    }

    /// Whether a datanode that is registered in a rack stands there.
    pub(super) fn agree(&self, host: &str, ip: Option<&str>, rack: &str) -> bool {
        match self.of(host, ip) {
            Some(found) => found == rack,
            None => {
                let known = self.known();
                let mut names = [Some(host), ip].into_iter().flatten().map(str::to_lowercase);
                !names.any(|name| known.dropped.get(&name).is_some_and(|dropped| dropped == rack))
            }
        }
    }

    /// As [`Self::of`], and asks the script if it must. Blocks.
    fn find(&self, host: &str, ip: Option<&str>) -> Option<String> {
        if let Some(rack) = self.of(host, ip) {
            return Some(rack);
        }
        for name in [Some(host), ip].into_iter().flatten() {
            self.known().dropped.remove(&name.to_lowercase());
        }
        self.script.as_ref()?;
        self.ask(&[host.to_owned()]);
        self.of(host, ip)
    }

    /// Reads the map if it was changed since.
    fn read_map(&self) -> Result<(), String> {
        let Some(path) = &self.map else { return Ok(()) };
        let failed = |error: std::io::Error| format!("rack_map {}: {error}", path.display());
        let metadata = fs::metadata(path).map_err(failed)?;
        let modified = metadata.modified().map_err(failed)?;
        if self.known().modified == Some(modified) {
            return Ok(());
        }
        let map = read(path)?;
        info!(hosts = map.len(), path = %path.display(), "rack map loaded");
        // A host may have left the map while this process was away.
        let before = read(&self.dir.join(LAST_GOOD)).unwrap_or_default();
        let lines: String = map.iter().map(|(host, rack)| format!("{host} {rack}\n")).collect();
        if let Err(error) = identity::replace(&self.dir, LAST_GOOD, &lines) {
            warn!(%error, "cannot store the fallback copy of the rack map");
        }
        let mut known = self.known();
        known.map = map;
        let dropped: Map = before.into_iter().filter(|(host, _)| !known.map.contains_key(host)).collect();
        known.dropped.extend(dropped);
        (known.modified, known.found) = (Some(modified), Some(BTreeSet::new()));
        Ok(())
    }

    /// Names may be misspelt. Only the namenode that leads hears who is there.
    fn report_strangers(&self) {
        let mut known = self.known();
        if let Some(found) = known.found.take_if(|found| !found.is_empty()) {
            let strangers: Vec<&String> = known.map.keys().filter(|name| !found.contains(*name)).collect();
            if !strangers.is_empty() {
                info!(?strangers, "rack map entries match no datanode");
            }
        }
    }

    /// Asks the script about hosts, and remembers what it says (invariant 2).
    fn ask(&self, hosts: &[String]) {
        let Some(script) = &self.script else { return };
        for hosts in hosts.chunks(SCRIPT_HOSTS) {
            match run(script, hosts) {
                Ok(racks) => {
                    let mut known = self.known();
                    known.wanted.retain(|host| !hosts.contains(host));
                    let room = MAX_HOSTS.saturating_sub(known.scripted.len());
                    known.scripted.extend(hosts.iter().cloned().zip(racks).take(room));
                }
                Err(problem) => warn!(script = %script.display(), problem, "rack script failed"),
            }
        }
    }

    fn look_again(&self) {
        self.report_strangers();
        let problem = self.read_map().err();
        if let Some(problem) = &problem {
            warn!(problem, "the rack map is invalid; using the last valid one");
        }
        self.known().problem = problem;
        let hosts = {
            let known = self.known();
            known.scripted.keys().chain(&known.wanted).cloned().collect::<Vec<_>>()
        };
        self.ask(&hosts);
    }
}

/// The rack of a datanode that registers, which says `own` of itself.
pub(crate) async fn of_datanode(racks: &Arc<Racks>, host: &str, transfer: &str, own: String) -> String {
    let racks = Arc::clone(racks);
    let host = host.to_owned();
    let ip = ip_of(transfer).map(str::to_owned);
    let found = tokio::task::spawn_blocking(move || racks.find(&host, ip.as_deref())).await;
    found.ok().flatten().unwrap_or(own)
}

/// Looks at the map and asks the script again, every `interval` until `stop`.
pub(crate) async fn refresh(racks: Arc<Racks>, interval: Duration, stop: CancellationToken) {
    if racks.map.is_none() && racks.script.is_none() {
        return;
    }
    while stop.run_until_cancelled(tokio::time::sleep(interval)).await.is_some() {
        let racks = Arc::clone(&racks);
        if let Err(error) = tokio::task::spawn_blocking(move || racks.look_again()).await {
            warn!(%error, "rack refresh aborted");
        }
    }
}

/// The IP address of a transfer address.
pub(super) fn ip_of(transfer: &str) -> Option<&str> {
    transfer.rsplit_once(':').map(|(ip, _)| ip.trim_start_matches('[').trim_end_matches(']'))
}

/// Reads a map as people save it.
pub(crate) fn read(path: &Path) -> Result<Map, String> {
    let failed = |reason: &dyn std::fmt::Display| format!("rack_map {}: {reason}", path.display());
    let mut bytes = Vec::new();
    let file = fs::File::open(path).map_err(|error| failed(&error))?;
    file.take(MAX_MAP + 1).read_to_end(&mut bytes).map_err(|error| failed(&error))?;
    if bytes.len() as u64 > MAX_MAP {
        return Err(failed(&format_args!("it is longer than {MAX_MAP} bytes")));
    }
    let text = types::text::decode(&bytes).map_err(|error| failed(&error))?;
    parse(&text).map_err(|(line, problem)| format!("rack_map {}:{line}: {problem}", path.display()))
}

/// One host or address and its rack on each line; `#` begins a comment. The error is the line and what is wrong with it.
fn parse(text: &str) -> Result<Map, (usize, String)> {
    let mut map = Map::new();
    for (at, line) in text.lines().enumerate() {
        let wrong = |problem: String| (at + 1, problem);
        let line = line.split('#').next().unwrap_or_default();
        let words: Vec<&str> = line.split_whitespace().collect();
        let [host, rack] = words[..] else {
            if words.is_empty() {
                continue;
            }
            return Err(wrong(format!(
                "expected a host and its rack, such as dn1 /room1/rack7, not {:?}",
                line.trim()
            )));
        };
        check(rack).map_err(wrong)?;
        if map.insert(host.to_lowercase(), rack.to_owned()).is_some_and(|before| before != rack) {
            return Err(wrong(format!("{host} is already listed with another rack")));
        }
        if map.len() > MAX_HOSTS {
            return Err(wrong(format!("there are more than {MAX_HOSTS} hosts")));
        }
    }
    Ok(map)
}

fn check(rack: &str) -> Result<(), String> {
    match rack.len() {
        2..=MAX_LABEL if rack.starts_with('/') && !rack.contains(char::is_whitespace) => Ok(()),
        _ => Err(format!("{rack:?} is not a rack such as /room1/rack7")),
    }
}

/// Why a script cannot be run, if it cannot.
pub(crate) fn check_script(path: &Path) -> Option<String> {
    let problem = match fs::metadata(path) {
        Ok(script) if script.is_file() && script.permissions().mode() & 0o111 != 0 => return None,
        Ok(_) => "is not executable; `chmod +x` it".to_owned(),
        Err(error) => error.to_string(),
    };
    Some(format!("rack_script {}: {problem}", path.display()))
}

/// One rack for each host, from the lines that the script prints.
fn run(script: &Path, hosts: &[String]) -> Result<Vec<String>, String> {
    let mut command = Command::new(script);
    command.args(hosts).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().map_err(|error| format!("it cannot be started: {error}"))?;
    let due = Instant::now() + SCRIPT_DEADLINE;
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status,
            Ok(None) if Instant::now() < due => std::thread::sleep(SCRIPT_LOOK),
            Ok(None) | Err(_) => {
                // If it has ended meanwhile, so much the better.
                let _ = child.kill();
                let _ = child.wait();
                return Err(format!("it did not finish within {SCRIPT_DEADLINE:?}"));
            }
        }
    };
    if !status.success() {
        return Err(format!("it ended with {status}"));
    }
    let mut answer = String::new();
    let stdout = child.stdout.take().expect("it was piped");
    stdout.take(MAX_ANSWER).read_to_string(&mut answer).map_err(|error| format!("cannot read its output: {error}"))?;
    let racks: Vec<String> = answer.split_whitespace().map(str::to_owned).collect();
    if racks.len() != hosts.len() {
        return Err(format!("it returned {} racks for {} hosts", racks.len(), hosts.len()));
    }
    racks.iter().try_for_each(|rack| check(rack))?;
    Ok(racks)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn script(directory: &Path, body: &str) -> PathBuf {
        let path = directory.join("racks.sh");
        fs::write(&path, format!("#!/bin/sh\n{body}\n")).expect("written");
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("made executable");
        path
    }

    #[test]
    fn a_map_is_read_or_refused_with_its_line() {
        let map = parse("# racks\nDN1 /a\n127.0.0.2\t/b/c # the second\n\n").expect("legal");
        assert_eq!(map, Map::from([("dn1".into(), "/a".into()), ("127.0.0.2".into(), "/b/c".into())]));
        for (text, line) in
            [("dn1", 1), ("\ndn1 a", 2), ("dn1 /", 1), ("dn1 /a /b", 1), ("dn1 /a\n\nDn1 /b", 3), ("x /\u{a0}y", 1)]
        {
            assert_eq!(parse(text).expect_err(text).0, line, "{text:?}");
        }
    }

    #[test]
    fn the_map_goes_over_the_script_and_an_address_will_do() {
        let directory = tempfile::tempdir().expect("a directory");
        let map = directory.path().join("map");
        fs::write(&map, "dn1 /mapped\n127.0.0.9 /by-address\n").expect("written");
        let rack_script = script(directory.path(), "for host in \"$@\"; do echo /script/$host; done");
        let dir = directory.path().to_owned();
        let settings = Settings::default().but(|settings| {
            settings.datanodes.rack_map = Some(map);
            settings.datanodes.rack_script = Some(rack_script);
            settings.member.dir = dir;
        });
        let racks = Racks::open(&settings).expect("opened");
        assert_eq!(racks.of("dn1", None).as_deref(), Some("/mapped"));
        assert_eq!(racks.of("dn2", ip_of("127.0.0.9:9866")).as_deref(), Some("/by-address"));
        assert_eq!(racks.of("dn3", None), None, "nothing waits for the script");
        assert_eq!(racks.find("dn2", None).as_deref(), Some("/script/dn2"));
        racks.look_again();
        assert_eq!(racks.of("dn3", None).as_deref(), Some("/script/dn3"), "it was wanted");
    }

    /// Invariant 2.
    #[test]
    fn what_fails_changes_nothing() {
        let directory = tempfile::tempdir().expect("a directory");
        let map = directory.path().join("map");
        let dir = directory.path().to_owned();
        let settings = Settings::default().but(|settings| {
            settings.datanodes.rack_map = Some(map.clone());
            settings.member.dir = dir;
        });
        assert!(Racks::open(&settings).expect_err("there is no map").contains("rack_map"));
        fs::write(&map, "dn1 /a\n").expect("written");
        let rack_script = Some(script(directory.path(), "exit 1"));
        let settings = settings.but(|settings| settings.datanodes.rack_script = rack_script);
        let racks = Racks::open(&settings).expect("opened");
        fs::write(&map, "dn1 rubbish\n").expect("written");
        fs::File::options()
            .append(true)
            .open(&map)
            .and_then(|file| file.set_modified(SystemTime::UNIX_EPOCH))
            .expect("set");
        racks.look_again();
        assert_eq!(racks.of("dn1", None).as_deref(), Some("/a"));
        assert!(racks.problem().expect("the map is invalid").contains("map:1: "));
        assert_eq!(racks.find("dn2", None), None);
        let racks = Racks::open(&settings).expect("there was a good one");
        assert_eq!(racks.of("dn1", None).as_deref(), Some("/a"));
    }

    #[test]
    fn a_host_that_leaves_the_map_is_asked_where_it_stands() {
        let directory = tempfile::tempdir().expect("a directory");
        let map = directory.path().join("map");
        let write = |text: &str, at: u64| {
            fs::write(&map, text).expect("written");
            let time = SystemTime::UNIX_EPOCH + Duration::from_secs(at);
            fs::File::options().append(true).open(&map).and_then(|file| file.set_modified(time)).expect("set");
        };
        write("\u{feff}DN1 /a\ndn2 /b\n", 1);
        let dir = directory.path().to_owned();
        let racks = Racks::open(&Settings::default().but(|settings| {
            settings.datanodes.rack_map = Some(map.clone());
            settings.member.dir = dir;
        }))
        .expect("opened");
        assert!(racks.agree("dn1", None, "/a") && racks.agree("Dn2", None, "/b") && !racks.agree("dn1", None, "/c"));
        write("dn1 /a\n", 2);
        racks.look_again();
        assert!(racks.agree("dn1", None, "/a") && !racks.agree("dn2", None, "/b"));
        assert_eq!(racks.find("dn2", None), None, "it registers again, and says it itself");
        assert!(racks.agree("dn2", None, "/b"));

        let settings = Settings::default().but(|settings| settings.member.dir = directory.path().to_owned());
        let racks = Racks::open(&settings).expect("no map is configured");
        assert!(!racks.agree("dn1", None, "/a"));
    }

    #[test]
    fn a_script_that_tells_nonsense_is_not_believed() {
        let directory = tempfile::tempdir().expect("a directory");
        let hosts = ["dn1".to_owned(), "dn2".to_owned()];
        for body in ["echo /a", "echo /a; echo /b; echo /c", "echo a; echo b", "echo /a; echo /b; exit 3"] {
            assert!(run(&script(directory.path(), body), &hosts).is_err(), "{body}");
        }
        assert_eq!(run(&script(directory.path(), "echo /a /b"), &hosts), Ok(vec!["/a".to_owned(), "/b".to_owned()]));
    }
}
