//! The periodic reports of other servers and of mounts on their certificates or their function, kept for `admin doctor`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use proto::v1;

/// A report expires unless its server repeats it within this time.
const LIFETIME: Duration = Duration::from_secs(15);
const MAX_SERVERS: usize = 1024;
/// The maximum length of each text in a report, in characters.
const MAX_TEXT: usize = 400;

/// The latest report of each server, and when it arrived.
type Warnings = BTreeMap<String, (v1::ServerReport, Instant)>;

#[derive(Debug, Default)]
pub(crate) struct ServerReports(Mutex<Warnings>);

impl ServerReports {
    fn unexpired(&self, now: Instant) -> MutexGuard<'_, Warnings> {
        let mut warnings = self.0.lock();
        warnings.retain(|_, (_, reported)| now.duration_since(*reported) < LIFETIME);
        warnings
    }

    pub(crate) fn record(&self, warning: &v1::ServerReport, now: Instant) {
        // Control characters are removed because the text is printed on an operator's terminal.
        let printable =
            |text: &str| text.chars().filter(|letter| !letter.is_control()).take(MAX_TEXT).collect::<String>();
        let mut warnings = self.unexpired(now);
        let server = printable(&warning.server);
        if warnings.len() < MAX_SERVERS || warnings.contains_key(&server) {
            let problem = printable(&warning.problem);
            let remedy = warning.remedy.as_deref().map(printable);
            warnings.insert(server.clone(), (v1::ServerReport { server, problem, remedy }, now));
        }
    }

    pub(crate) fn current(&self, now: Instant) -> Vec<v1::ServerReport> {
        self.unexpired(now).values().map(|(report, _)| report.clone()).collect()
    }

    /// Returns the current reports that name a problem.
    pub(crate) fn problems(&self, now: Instant) -> Vec<v1::ServerReport> {
        self.current(now).into_iter().filter(|report| !report.problem.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_bounded_printable_and_expire() {
        let warnings = ServerReports::default();
        let now = Instant::now();
        for server in 0..2 * MAX_SERVERS {
            let problem = "\x1bü".repeat(999);
            let report = v1::ServerReport { server: server.to_string(), remedy: Some(problem.clone()), problem };
            warnings.record(&report, now);
        }
        let current = warnings.current(now);
        assert_eq!((current.len(), &current[0].problem), (MAX_SERVERS, &"ü".repeat(MAX_TEXT)));
        assert_eq!(current[0].remedy, Some("ü".repeat(MAX_TEXT)));
        assert_eq!(warnings.current(now + LIFETIME), []);
    }
}
