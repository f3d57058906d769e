//! Removes the names of users' files from an assessment, which is made with the rights of the superuser.

use client::health::{Assessment, Cause, DetailedOverview, Health};

/// The causes whose findings name files, directories or buckets, or the usage of a user.
const CAUSES_WITH_PATHS: [Cause; 14] = [
    Cause::BusyUser,
    Cause::UnfinishedImport,
    Cause::InterruptedRestore,
    Cause::ExpiringTrash,
    Cause::StuckFile,
    Cause::StuckLocks,
    Cause::LostWrites,
    Cause::KeptWrites,
    Cause::LateSnapshot,
    Cause::LateMirror,
    Cause::FailedNotifications,
    Cause::LateNotifications,
    Cause::LostNotifications,
    Cause::RefusedNotifications,
];

/// Returns the health and its reasons for a reader whose rights are unknown.
pub(crate) fn health_without_paths(assessment: &Assessment) -> (Health, Vec<String>) {
    let mut overview = assessment.detailed_overview();
    remove_paths(&mut overview);
    (overview.overview.health, overview.overview.reasons)
}

pub(crate) fn remove_paths(DetailedOverview { overview, subscriptions, findings, .. }: &mut DetailedOverview) {
    *subscriptions = None;
    for finding in findings.iter_mut().filter(|finding| CAUSES_WITH_PATHS.contains(&finding.cause)) {
        let summary = format!("{}; ashlar admin doctor has the details", finding.cause.name());
        for reason in overview.reasons.iter_mut().filter(|reason| **reason == finding.what) {
            reason.clone_from(&summary);
        }
        finding.what = summary;
        "run ashlar admin doctor as a superuser".clone_into(&mut finding.way_out);
        finding.commands.clear();
    }
}

#[cfg(test)]
mod tests {
    use client::health::sample::coded;

    use super::*;

    #[test]
    fn paths_are_removed_from_reasons_and_remedies() {
        for cause in CAUSES_WITH_PATHS {
            let mut overview = coded(&[(0, 1)]).detailed_overview();
            let finding = &mut overview.findings[0];
            finding.cause = cause;
            finding.what = "/private is stuck".to_owned();
            finding.way_out = "recover /private".to_owned();
            finding.commands = vec!["ashlar fs recover /private".to_owned()];
            overview.overview.reasons = vec![finding.what.clone()];
            remove_paths(&mut overview);
            let json = serde_json::to_string(&overview).expect("the overview is serializable");
            assert!(!json.contains("/private") && json.contains(cause.name()), "{json}");
        }
    }
}
