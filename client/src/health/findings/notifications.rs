//! Subscriptions that fail or fall behind. They are notices, because a consumer does not affect the cluster.

use types::notification::DeliveryHold;
use types::{Printable, count};

use super::{Assessment, Cause, HealthFinding};
use crate::model::notification::SubscriptionStatus;

impl Assessment {
    pub(super) fn check_notifications(&self, findings: &mut Vec<HealthFinding>) {
        findings.extend(
            self.subscriptions.iter().flatten().flat_map(|status| [finding(status), refusals(status)]).flatten(),
        );
    }
}

fn refusals(SubscriptionStatus { bucket, target, refused, .. }: &SubscriptionStatus) -> Option<HealthFinding> {
    (*refused > 0).then(|| {
        let description = format!(
            "target {target} has refused {} of bucket {bucket}",
            count(*refused, "notification", "notifications")
        );
        let remedy = format!("repair the consumer, and run `ashlar admin target resend {target} --bucket {bucket}`");
        HealthFinding::notice(Cause::RefusedNotifications, description, remedy)
    })
}

fn finding(status: &SubscriptionStatus) -> Option<HealthFinding> {
    let SubscriptionStatus { bucket, target, retention_percent, .. } = status;
    let mut description = format!("the notifications from bucket {bucket} to target {target} are {}", status.backlog());
    if *retention_percent > 0 {
        description += &format!(", and have used {retention_percent}% of their retention");
    }
    if status.hold == Some(DeliveryHold::Owner) {
        let description = format!("{description}: the bucket has a new owner, who may not use the target");
        let remedy = "give the bucket back, remove its rules, or name the owner with `ashlar admin target add --replace --owner`";
        return Some(HealthFinding::notice(Cause::FailedNotifications, description, remedy));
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
        true => "the target is slower than the writers; speed it up, or give a webhook a larger --parallel or --batch",
        false if status.hold == Some(DeliveryHold::Queued) => {
            "they follow the backlog of a deleted bucket with the same name"
        }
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
        let excluded = check(Subscription { hold: "owner".to_owned(), ..recovered() }).expect("a finding");
        assert!(excluded.what.contains("new owner"), "{excluded:?}");
    }
}
