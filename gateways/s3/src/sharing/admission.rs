//! Admits a request once its user is known: within the limits of the user and of the bucket, and in the user's turn.

use fair_share::{ANONYMOUS, ANONYMOUS_NAME, RequestTurns};
use http::Extensions;
use http_listener::ConnectionSlot;
use s3s::{S3Error, S3ErrorCode, S3Result};

use super::limits::{Allowance, LimitTable, S3Limits};
use super::meter::{LimitKind, RequestMeter};

#[derive(Debug)]
pub(crate) struct RequestAdmission {
    turns: RequestTurns,
    users: LimitTable,
    buckets: LimitTable,
}

impl RequestAdmission {
    pub(crate) fn new(limits: &S3Limits) -> Self {
        Self {
            turns: RequestTurns::of_runtime(),
            users: LimitTable::new(&limits.users),
            buckets: LimitTable::new(&limits.buckets),
        }
    }

    /// Admits a request of a signer, given by its uid and its name. Fails with `SlowDown` beyond its limit.
    pub(crate) async fn admit_user(
        &self,
        extensions: &mut Extensions,
        signer: Option<(u32, Option<&str>)>,
    ) -> S3Result<()> {
        let (uid, name) = signer.unwrap_or((ANONYMOUS, Some(ANONYMOUS_NAME)));
        extensions.get::<ConnectionSlot>().into_iter().for_each(|slot| slot.assign(uid));
        let meter = extensions.get_or_insert_default::<RequestMeter>();
        meter.set_user(name.map_or_else(|| uid.to_string(), str::to_owned));
        // A refusal takes its turn too, or a client that retries at once would take over the gateway.
        self.turns.wait(uid).await;
        let allowance = if self.users.is_empty() { None } else { self.users.allowance(&uid.to_string(), name) };
        limit(meter, LimitKind::User, allowance)
    }

    /// Admits an authorized request to a bucket. Fails with `SlowDown` beyond its limit.
    pub(crate) fn admit_to_bucket(&self, extensions: &mut Extensions, bucket: &str) -> S3Result<()> {
        limit(extensions.get_or_insert_default(), LimitKind::Bucket, self.buckets.allowance(bucket, None))
    }
}

fn limit(meter: &RequestMeter, kind: LimitKind, allowance: Option<Allowance>) -> S3Result<()> {
    allowance.map_or(Ok(()), |allowance| meter.limit(kind, allowance)).map_err(|value| {
        let holder = match kind {
            LimitKind::User => "user",
            LimitKind::Bucket => "bucket",
        };
        let message = format!("Please reduce your request rate: this {holder} has reached its limit on {value}.");
        S3Error::with_message(S3ErrorCode::SlowDown, message)
    })
}
