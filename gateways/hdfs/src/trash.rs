//! Empties the trash of Hadoop's clients, which move removed files to `/user/NAME/.Trash/Current`.
//! Those with a KMS use `ZONE/.Trash/NAME/Current` in an encryption zone.
//!
//! As in HDFS, `Current` regularly becomes a checkpoint that is named by the local time, and old checkpoints are deleted. The time
//! thus counts from the removal. Every gateway does this, and their passes may overlap.

use std::time::Duration;

use client::{Attributes, Client, Code, InodeId, Name, Path, Place, User};
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use tokio::sync::watch;
use tracing::{info, warn};
use types::Reason;

use crate::operations::{GatewayState, delete_entries, paths};
use crate::protocol::exception::{Exception, ExceptionClass};

const HOMES: &[u8] = b"/user";
const TRASH: &[u8] = b".Trash";
const CURRENT: &[u8] = b"Current";
const CHECKPOINT_FORMAT: &str = "%y%m%d%H%M%S";
/// The number of passes in `trash_interval`. A file stays up to two passes longer than that.
const PASSES: u32 = 24;
/// The longest time until the pass that follows a failure.
const RETRY_DELAY: Duration = Duration::from_secs(60);
const MIN_PERIOD: Duration = Duration::from_secs(1);

/// Runs passes forever if `trash_interval` is set, and publishes the first failure of each.
pub(crate) async fn run(state: &GatewayState, failure: watch::Sender<Option<String>>) {
    let retention = state.settings().trash_interval;
    if retention.is_zero() {
        return;
    }
    let emptier = TrashEmptier { state, retention, period: (retention / PASSES).max(MIN_PERIOD) };
    loop {
        let failures = emptier.pass().await.unwrap_or_else(|error| vec![("/user".to_owned(), error)]);
        let delay = if failures.is_empty() { emptier.period } else { emptier.period.min(RETRY_DELAY) };
        failures.iter().for_each(|(path, error)| warn!(path, %error, "cannot empty a trash"));
        // Outages and the safe mode have findings of their own.
        let is_stuck = |error: &client::Error| {
            ![ExceptionClass::Retriable, ExceptionClass::SafeMode].contains(&Exception::from(error.clone()).class)
        };
        let stuck: Vec<_> = failures.iter().filter(|(_, error)| is_stuck(error)).collect();
        state.metrics.stuck_trash.set(stuck.len() as i64);
        failure.send_replace(stuck.first().map(|(path, error)| format!("{path:?}: {error}")));
        tokio::time::sleep(delay).await;
    }
}

struct TrashEmptier<'a> {
    state: &'a GatewayState,
    retention: Duration,
    period: Duration,
}

impl TrashEmptier<'_> {
    fn gateway(&self) -> &Client {
        self.state.identity.relay.client()
    }

    /// Visits every home directory and encryption zone, and returns the failures with their paths.
    async fn pass(&self) -> Result<Vec<(String, client::Error)>, client::Error> {
        let standbys = self.standbys().await?;
        let mut failures = self.visit_homes(&standbys).await?;
        if !self.gateway().may_encrypt() {
            return Ok(failures);
        }
        let zones = match self.gateway().encrypted_directories().await {
            Err(error) if error.reason() == Some(Reason::NotSuperuser) => Vec::new(),
            zones => zones?,
        };
        for zone in zones.iter().filter(|zone| !is_mirrored(&standbys, &zone.path)) {
            if let Err(error) = self.visit_zone(zone.inode).await {
                failures.push((paths::child(&paths::escape(&zone.path.to_bytes()), TRASH), error));
            }
        }
        Ok(failures)
    }

    /// Returns the targets of mirrors. A change there would fail the next round, which brings the checkpoints of the source anyway.
    async fn standbys(&self) -> Result<Vec<Path>, client::Error> {
        let directories = match self.gateway().snapshot_summary().await {
            Err(error) if error.code() == Code::NotSupported => Vec::new(),
            summary => summary?.directories,
        };
        let standbys = directories.iter().filter(|directory| directory.standby.is_some());
        Ok(standbys.filter_map(|directory| Path::parse(&directory.path).ok()).collect())
    }

    /// Visits the trash of every user in a zone, and returns the first failure.
    async fn visit_zone(&self, zone: InodeId) -> Result<(), client::Error> {
        let top = present(self.gateway().lstat(entry(zone, TRASH)).await)?;
        let Some(top) = top.filter(Attributes::is_directory) else { return Ok(()) };
        let mut users = self.gateway().list(top.inode).await?;
        let mut result = Ok(());
        while let Some(page) = users.next_page().await? {
            // A zone that is a home directory also has the checkpoints of its user here.
            for user in page.iter().filter(|user| !is_checkpoint(user.name.as_bytes())) {
                result = result.and(self.visit(&user.name, entry(top.inode, user.name.as_bytes())).await);
            }
        }
        result
    }

    async fn visit_homes(&self, standbys: &[Path]) -> Result<Vec<(String, client::Error)>, client::Error> {
        let mut failures = Vec::new();
        let top = Path::parse(HOMES).expect("a valid path");
        let Some(mut homes) = present(self.gateway().list(&top).await)? else {
            return Ok(failures);
        };
        while let Some(page) = homes.next_page().await? {
            for home in page.iter().filter(|home| home.attributes.is_directory()) {
                if top.join(home.name.clone()).is_ok_and(|home| is_mirrored(standbys, &home)) {
                    continue;
                }
                if let Err(error) = self.visit(&home.name, entry(home.attributes.inode, TRASH)).await {
                    failures.push((format!("/user/{}/.Trash", home.name), error));
                }
            }
        }
        Ok(failures)
    }

    async fn visit(&self, user: &Name, trash: Place) -> Result<(), client::Error> {
        let trash = present(self.gateway().lstat(trash).await)?;
        let Some(trash) = trash.filter(Attributes::is_directory) else { return Ok(()) };
        let owner = self.owner_of(user, &trash).await;
        let zone = TimeZone::system();
        let now = Timestamp::now();
        let mut has_current = false;
        let mut has_recent_checkpoint = false;
        let mut deleted = Ok(());
        let mut entries = owner.list(trash.inode).await?;
        while let Some(page) = entries.next_page().await? {
            for found in page {
                has_current |= found.name.as_bytes() == CURRENT;
                let Some(taken) = checkpoint_time(found.name.as_bytes(), &zone) else { continue };
                has_recent_checkpoint |= now.duration_since(taken).unsigned_abs() < self.period / 2;
                // The name may be of another time zone, so the change time must agree.
                let changed = Timestamp::from_nanosecond(found.attributes.ctime.signed_nanos().into()).unwrap_or(now);
                if is_older(taken.max(changed), now, self.retention) {
                    deleted = deleted.and(delete_tree(&owner, (trash.inode, found.name).into()).await);
                }
            }
        }
        if has_current && !has_recent_checkpoint {
            let name = now.to_zoned_datetime(zone).strftime(CHECKPOINT_FORMAT).to_string();
            match owner.rename(entry(trash.inode, CURRENT), entry(trash.inode, name.as_bytes()), false).await {
                // Another gateway was faster.
                Err(error) if matches!(error.code(), Code::NotFound | Code::Exists) => {}
                renamed => renamed?,
            }
        }
        deleted
    }

    /// Returns a client for the owner of a trash, so that moving a tree there deletes no more than its owner could.
    async fn owner_of(&self, name: &Name, trash: &Attributes) -> Client {
        let identity = &self.state.identity;
        let named =
            identity.accounts.find(&String::from_utf8_lossy(name.as_bytes())).await.ok().map(|account| account.user);
        let by_ids = || User { uid: trash.uid, gid: trash.gid, groups: Vec::new() };
        let owner = named.filter(|user| user.uid == trash.uid).unwrap_or_else(by_ids);
        // The trash of a disabled user expires too.
        identity.relay.acting_for(owner.clone(), None).client().as_proxy_of(owner)
    }
}

/// Returns whether the trash in a directory lies in the target of a mirror.
fn is_mirrored(standbys: &[Path], directory: &Path) -> bool {
    let trash = directory.join(Name::new(TRASH).expect("a valid name"));
    trash.is_ok_and(|trash| standbys.iter().any(|standby| trash.starts_with(standby)))
}

fn entry(directory: InodeId, name: &[u8]) -> Place {
    (directory, Name::new(name).expect("a valid name")).into()
}

/// Converts the error for a missing directory or entry to `None`.
fn present<T>(result: Result<T, client::Error>) -> Result<Option<T>, client::Error> {
    match result {
        Err(error) if matches!(error.code(), Code::NotFound | Code::NotDirectory) => Ok(None),
        result => result.map(Some),
    }
}

async fn delete_tree(client: &Client, checkpoint: Place) -> Result<(), client::Error> {
    let mut deleted = client.delete(&checkpoint, true).await;
    if deleted.as_ref().is_err_and(|error| error.code() == Code::TooLarge) {
        present(delete_entries(client, checkpoint.clone()).await)?;
        deleted = client.delete(&checkpoint, true).await;
    }
    present(deleted.inspect(|()| info!(%checkpoint, "trash checkpoint deleted"))).map(drop)
}

/// Returns the time in the name of a checkpoint. Clients add `-1`, `-2` and so on to a name that is taken.
fn checkpoint_time(name: &[u8], zone: &TimeZone) -> Option<Timestamp> {
    let name = str::from_utf8(name).ok()?;
    let (time, attempt) = name.split_once('-').unwrap_or((name, "1"));
    if time.len() != 12 || attempt.parse::<u32>().is_err() {
        return None;
    }
    zone.to_ambiguous_timestamp(DateTime::strptime(CHECKPOINT_FORMAT, time).ok()?).later().ok()
}

fn is_checkpoint(name: &[u8]) -> bool {
    name == CURRENT || checkpoint_time(name, &TimeZone::UTC).is_some()
}

fn is_older(time: Timestamp, now: Timestamp, age: Duration) -> bool {
    // A name omits the fraction of its second.
    SignedDuration::try_from(age + Duration::from_secs(1)).is_ok_and(|age| now.duration_since(time) >= age)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_checkpoints_have_a_time() {
        let zone = TimeZone::fixed(jiff::tz::offset(2));
        let time = |name: &str| checkpoint_time(name.as_bytes(), &zone).map(|time| time.to_string());
        for name in ["300102030405", "300102030405-7"] {
            assert_eq!(time(name).as_deref(), Some("2030-01-02T01:04:05Z"));
        }
        for name in ["Current", "", "30010203045", "3001020304050", "301302030405", "300102030405-keep"] {
            assert_eq!(time(name), None, "{name}");
        }
    }

    #[test]
    fn checkpoint_is_kept_for_the_whole_interval() {
        let at = |second| Timestamp::from_second(second).expect("in range");
        assert_eq!([5, 70, 71].map(|now| is_older(at(10), at(now), Duration::from_secs(60))), [false, false, true]);
    }
}
