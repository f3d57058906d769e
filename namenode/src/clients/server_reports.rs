//! Keeps the periodic health and certificate reports of other servers and mounts for `admin doctor`.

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
type ReportTable = BTreeMap<String, (v1::ServerReport, Instant)>;

#[derive(Debug, Default)]
pub(crate) struct ServerReports(Mutex<ReportTable>);

impl ServerReports {
    fn unexpired_reports(&self, now: Instant) -> MutexGuard<'_, ReportTable> {
        let mut reports = self.0.lock();
        reports.retain(|_, (_, reported_at)| now.duration_since(*reported_at) < LIFETIME);
        reports
    }

    pub(crate) fn record(&self, report: &v1::ServerReport, now: Instant) {
        // Control characters are removed because the text is printed on an operator's terminal.
        let sanitize =
            |text: &str| text.chars().filter(|character| !character.is_control()).take(MAX_TEXT).collect::<String>();
        let mut reports = self.unexpired_reports(now);
        let server = sanitize(&report.server);
        if reports.len() < MAX_SERVERS || reports.contains_key(&server) {
            let problem = sanitize(&report.problem);
            let remedy = report.remedy.as_deref().map(sanitize);
            reports.insert(server.clone(), (v1::ServerReport { server, problem, remedy }, now));
        }
    }

    pub(crate) fn current(&self, now: Instant) -> Vec<v1::ServerReport> {
        self.unexpired_reports(now).values().map(|(report, _)| report.clone()).collect()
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
    fn reports_are_bounded_printable_and_expire() {
        let reports = ServerReports::default();
        let now = Instant::now();
        for server in 0..2 * MAX_SERVERS {
            let problem = "\x1bü".repeat(999);
            let report = v1::ServerReport { server: server.to_string(), remedy: Some(problem.clone()), problem };
            reports.record(&report, now);
        }
        let current = reports.current(now);
        assert_eq!((current.len(), &current[0].problem), (MAX_SERVERS, &"ü".repeat(MAX_TEXT)));
        assert_eq!(current[0].remedy, Some("ü".repeat(MAX_TEXT)));
        assert_eq!(reports.current(now + LIFETIME), []);
    }
}
