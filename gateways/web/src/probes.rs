//! Questions of machines: `/metrics`, `/healthz`, `/livez`.

use std::sync::Arc;

use axum::extract::{Extension, FromRequestParts as _, Request, State};
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, COOKIE};
use axum::response::{IntoResponse, Response};
use client::health::Health;
use futures::future::BoxFuture;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::origin::{self, Origin};
use crate::site::{Caller, Site};
use crate::verdict::Judge;

/// Brings the numbers that nobody counts as they change up to date.
pub type Observe = Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Word {
    verdict: &'static str,
}

pub(crate) struct Probes {
    pub(crate) registry: Registry,
    pub(crate) observe: Observe,
    pub(crate) judge: Judge,
    verdicts: Family<Word, Gauge>,
    reasons: Gauge,
    /// Knows access keys.
    site: Option<Arc<Site>>,
}

impl Probes {
    /// `of` is what the verdict is about: the cluster, or one datanode.
    pub(crate) fn new(
        mut registry: Registry,
        of: &str,
        observe: Observe,
        judge: Judge,
        site: Option<Arc<Site>>,
    ) -> Self {
        let verdicts = Family::default();
        let reasons = Gauge::default();
        let verdict = "1 for the current health state, 0 for the others";
        registry.register(format!("ashlar_{of}_health"), verdict, verdicts.clone());
        registry.register(
            format!("ashlar_{of}_health_reasons"),
            "Number of reasons for the current health state",
            reasons.clone(),
        );
        Self { registry, observe, judge, verdicts, reasons, site }
    }

    /// Refuses whoever may not read metrics.
    async fn admit(&self, origin: Origin, request: Request) -> Result<(), Response> {
        if origin.trusted {
            return Ok(());
        }
        let (mut parts, _) = request.into_parts();
        let has_credentials = parts.headers.contains_key(AUTHORIZATION) || parts.headers.contains_key(COOKIE);
        match &self.site {
            Some(site) if has_credentials => Caller::from_request_parts(&mut parts, site).await.map(drop),
            Some(_) => {
                let text = "metrics are available only from this machine, from `metrics_from` in [http], or with an \
                    access key: curl -u KEY:SECRET";
                Err(origin::refusal(StatusCode::UNAUTHORIZED, text))
            }
            None => {
                let text = "metrics are available only from this machine and from `metrics_from` in [http], and not \
                    through a proxy";
                Err(origin::refusal(StatusCode::FORBIDDEN, text))
            }
        }
    }

    async fn text(&self) -> String {
        (self.observe)().await;
        let verdict = (self.judge)().await;
        for health in [Health::Healthy, Health::Degraded, Health::Unavailable] {
            let gauge = self.verdicts.get_or_create(&Word { verdict: health.word() });
            gauge.set(i64::from(health == verdict.health));
        }
        self.reasons.set(verdict.reasons.len() as i64);
        telemetry::text(&self.registry)
    }
}

pub(crate) async fn metrics(
    State(probes): State<Arc<Probes>>,
    Extension(origin): Extension<Origin>,
    request: Request,
) -> Response {
    if let Err(refusal) = probes.admit(origin, request).await {
        return refusal;
    }
    ([(CONTENT_TYPE, telemetry::MEDIA_TYPE), (CACHE_CONTROL, "no-store")], probes.text().await).into_response()
}

/// The word is for everybody, since monitors and load balancers have no credentials; the reasons name hosts and disks. A
/// degraded cluster serves: whoever balances load must not take all its members out at once.
pub(crate) async fn health(
    State(probes): State<Arc<Probes>>,
    Extension(origin): Extension<Origin>,
    request: Request,
) -> Response {
    let tells_reasons = probes.admit(origin, request).await.is_ok();
    let verdict = (probes.judge)().await;
    let status = match verdict.health {
        Health::Healthy | Health::Degraded => StatusCode::OK,
        Health::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    };
    let text = match tells_reasons {
        true => serde_json::to_string(&verdict).expect("a verdict is plain data") + "\n",
        false => format!("{{\"health\":\"{}\"}}\n", verdict.health.word()),
    };
    (status, [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")], text).into_response()
}

/// That this is answered is the answer.
pub(crate) async fn liveness() -> Response {
    ([(CONTENT_TYPE, "text/plain; charset=utf-8"), (CACHE_CONTROL, "no-store")], "alive\n").into_response()
}
