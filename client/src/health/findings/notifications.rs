//! Subscriptions that fail or fall behind. They are notices, because a consumer does not affect the cluster.

use types::Printable;

use super::{Assessment, Cause, HealthFinding};
use crate::model::notification::SubscriptionStatus;

impl Assessment {
    pub(super) fn check_notifications(&self, findings: &mut Vec<HealthFinding>) {
        findings.extend(self.subscriptions.iter().flatten().filter_map(finding));
    }
}

fn finding(status: &SubscriptionStatus) -> Option<HealthFinding> {
    let SubscriptionStatus { bucket, target, retention_percent, .. } = status;
    let mut description = format!("the notifications from bucket {bucket} to target {target} are {}", status.backlog());
    if *retention_percent > 0 {
        description += &format!(", and have used {retention_percent}% of their retention");
    }
    if let Some(error) = status.last_error.as_ref().filter(|_| status.is_failing) {
        let description = format!("{description}: {}", Printable::new(error));
        let remedy = format!(
            "repair the target; if it refuses only one event, run `ashlar admin target skip {target} --bucket {bucket}`"
        );
        let finding = HealthFinding::notice(Cause::FailedNotifications, description, remedy);
        return Some(finding.with_command(format!("ashlar admin target test {target}")));
    }
    let remedy = match status.is_claimed {
        true => "the target is slower than the writers; speed it up, or give a webhook a larger --batch",
        false => "no S3 gateway sends them; start one of this version, and leave safe mode if it is on",
    };
    status.is_late().then(|| HealthFinding::notice(Cause::LateNotifications, description, remedy))
}

#[cfg(test)]
mod tests {
    use proto::v1::Subscription;

    use super::*;

    #[test]
    fn only_current_problems_are_findings() {
        let recovered = || Subscription { pending: 3, last_error: Some("a\nb".to_owned()), ..Subscription::default() };
        let check = |wire| finding(&SubscriptionStatus::from_wire(wire));
        assert_eq!(check(Subscription { lag_ms: 119_000, retention_percent: 49, ..recovered() }), None);
        for late in
            [Subscription { lag_ms: 120_000, ..recovered() }, Subscription { retention_percent: 50, ..recovered() }]
        {
            assert_eq!(check(late).map(|finding| finding.cause), Some(Cause::LateNotifications));
        }
        let failed = check(Subscription { is_failing: true, ..recovered() }).expect("a finding");
        assert!(failed.what.ends_with(r"3 changes and 0s behind: a\nb"), "{failed:?}");
    }
}
