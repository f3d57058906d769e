//! Keeps the periodic health and certificate reports of other servers and mounts for `admin doctor`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use nonpoison::{Mutex, MutexGuard};
use proto::v1;

/// A report expires unless its server repeats it within this time.
const LIFETIME: Duration = Duration::from_secs(15);
const MAX_SERVERS: usize = 1024;
/// The share of one user, so that none can crowd out the reports of the others.
const MAX_OF_USER: usize = 32;
/// The maximum length of each text in a report, in characters.
const MAX_TEXT: usize = 400;

/// The latest report of each server, and when it arrived.
type ReportTable = BTreeMap<String, (v1::ServerReport, Instant)>;

/// The sender of a report, who chooses the name under which it is shown.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reporter {
    /// The superuser or a server.
    Trusted,
    User(u32),
}

impl Reporter {
    /// Returns the end of all names of this sender. No user can give a name the ending of another.
    pub(crate) fn signature(self) -> String {
        match self {
            Self::Trusted => String::new(),
            Self::User(uid) => format!(" (uid {uid})"),
        }
    }

    /// Returns whether a user already has `limit` of these names.
    pub(crate) fn has_reached<'a>(self, limit: usize, names: impl Iterator<Item = &'a String>) -> bool {
        let signature = self.signature();
        self != Self::Trusted && names.filter(|name| name.ends_with(&signature)).count() >= limit
    }
}

#[derive(Debug, Default)]
pub(crate) struct ServerReports(Mutex<ReportTable>);

impl ServerReports {
    fn unexpired_reports(&self, now: Instant) -> MutexGuard<'_, ReportTable> {
        let mut reports = self.0.lock();
        reports.retain(|_, (_, reported_at)| now.duration_since(*reported_at) < LIFETIME);
        reports
    }

    pub(crate) fn record(&self, reporter: Reporter, report: &v1::ServerReport, now: Instant) {
        // Control characters are removed because the text is printed on an operator's terminal.
        let sanitize =
            |text: &str| text.chars().filter(|character| !character.is_control()).take(MAX_TEXT).collect::<String>();
        let mut reports = self.unexpired_reports(now);
        let server = sanitize(&report.server) + &reporter.signature();
        let has_room = || reports.len() < MAX_SERVERS && !reporter.has_reached(MAX_OF_USER, reports.keys());
        if reports.contains_key(&server) || has_room() {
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
    fn user_neither_withdraws_nor_crowds_out_the_report_of_another() {
        let (reports, now) = (ServerReports::default(), Instant::now());
        let record = |uid, server: &str, problem: &str| {
            let report = v1::ServerReport { server: server.to_owned(), problem: problem.to_owned(), remedy: None };
            reports.record(Reporter::User(uid), &report, now);
        };
        record(1, "mount", "kept");
        for name in
            ["mount".to_owned(), "mount (uid 1)".to_owned()].into_iter().chain((0..MAX_SERVERS).map(|n| n.to_string()))
        {
            record(2, &name, "");
        }
        record(3, "mount", "kept");
        let names: Vec<_> = reports.problems(now).into_iter().map(|report| report.server).collect();
        assert_eq!(names, ["mount (uid 1)", "mount (uid 3)"]);
    }

    #[test]
    fn reports_are_bounded_printable_and_expire() {
        let reports = ServerReports::default();
        let now = Instant::now();
        for server in 0..2 * MAX_SERVERS {
            let problem = "\x1bü".repeat(999);
            let report = v1::ServerReport { server: server.to_string(), remedy: Some(problem.clone()), problem };
            reports.record(Reporter::Trusted, &report, now);
        }
        let current = reports.current(now);
        assert_eq!((current.len(), &current[0].problem), (MAX_SERVERS, &"ü".repeat(MAX_TEXT)));
        assert_eq!(current[0].remedy, Some("ü".repeat(MAX_TEXT)));
        assert_eq!(reports.current(now + LIFETIME), []);
    }
}
