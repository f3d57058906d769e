//! The endpoints for monitoring systems: `/metrics`, `/healthz` and `/livez`.

use std::sync::Arc;

use axum::extract::{Extension, FromRequestParts as _, RawQuery, Request, State};
use axum::http::StatusCode;
use axum::http::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, COOKIE};
use axum::response::{IntoResponse, Response};
use client::health::Health;
use futures::future::BoxFuture;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use crate::origin::{self, RequestOrigin};
use crate::site::{ApiCaller, Site};
use crate::verdict::HealthProbe;

/// A callback that refreshes sampled metrics before each scrape.
pub type MetricsRefresher = Arc<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>;

/// A callback that returns the reason why a rolling update must not proceed to the next node. Every caller sees it.
pub type ReadinessProbe = Arc<dyn Fn() -> Option<&'static str> + Send + Sync>;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct HealthLabel {
    verdict: &'static str,
}

/// The state shared by the handlers of `/metrics` and `/healthz`.
pub(crate) struct Probes {
    pub(crate) registry: Registry,
    pub(crate) refresh: MetricsRefresher,
    pub(crate) probe: HealthProbe,
    verdicts: Family<HealthLabel, Gauge>,
    reasons: Gauge,
    /// The web page, which authenticates access keys; `None` if the node has none.
    site: Option<Arc<Site>>,
}

impl Probes {
    /// Registers the health metrics. `subject` is part of their names: `cluster` or `datanode`.
    pub(crate) fn new(
        mut registry: Registry,
        subject: &str,
        refresh: MetricsRefresher,
        probe: HealthProbe,
        site: Option<Arc<Site>>,
    ) -> Self {
        let verdicts = Family::default();
        let reasons = Gauge::default();
        let help = "1 for the current health state, 0 for the others";
        registry.register(format!("ashlar_{subject}_health"), help, verdicts.clone());
        registry.register(
            format!("ashlar_{subject}_health_reasons"),
            "Number of reasons for the current health state",
            reasons.clone(),
        );
        Self { registry, refresh, probe, verdicts, reasons, site }
    }

    /// Checks that the caller may read metrics, and returns whether that includes the usage of users. The error is the response to send.
    async fn authorize(&self, origin: RequestOrigin, request: Request) -> Result<bool, Response> {
        if origin.trusted {
            return Ok(true);
        }
        let (mut parts, _) = request.into_parts();
        let has_credentials = parts.headers.contains_key(AUTHORIZATION) || parts.headers.contains_key(COOKIE);
        match &self.site {
            Some(site) if has_credentials => {
                ApiCaller::from_request_parts(&mut parts, site).await.map(|caller| caller.is_superuser())
            }
            Some(_) => {
                let text = "metrics are available only from this machine, from `metrics_from` in [http], or with an \
                    access key: curl -u KEY:SECRET";
                Err(origin::error_response(StatusCode::UNAUTHORIZED, text))
            }
            None => {
                let text = "metrics are available only from this machine and from `metrics_from` in [http], and not \
                    through a proxy";
                Err(origin::error_response(StatusCode::FORBIDDEN, text))
            }
        }
    }

    async fn text(&self) -> String {
        (self.refresh)().await;
        let verdict = (self.probe)().await;
        for health in [Health::Healthy, Health::Degraded, Health::Unavailable] {
            let gauge = self.verdicts.get_or_create(&HealthLabel { verdict: health.word() });
            gauge.set(i64::from(health == verdict.health));
        }
        self.reasons.set(verdict.reasons.len() as i64);
        telemetry::text(&self.registry)
    }
}

pub(crate) async fn metrics(
    State(probes): State<Arc<Probes>>,
    Extension(origin): Extension<RequestOrigin>,
    request: Request,
) -> Response {
    let text = match probes.authorize(origin, request).await {
        Ok(true) => probes.text().await,
        Ok(false) => telemetry::without_usage(&probes.text().await),
        Err(rejection) => return rejection,
    };
    ([(CONTENT_TYPE, telemetry::MEDIA_TYPE), (CACHE_CONTROL, "no-store")], text).into_response()
}

/// Serves `/healthz`. The state is public, because monitors and load balancers have no credentials. The reasons are
/// not, because they name hosts and disks. A degraded cluster returns 200, or a load balancer would remove all its
/// members at once.
pub(crate) async fn health(
    State(probes): State<Arc<Probes>>,
    Extension(origin): Extension<RequestOrigin>,
    request: Request,
) -> Response {
    let includes_reasons = probes.authorize(origin, request).await.is_ok();
    let verdict = (probes.probe)().await;
    let status = match verdict.health {
        Health::Healthy | Health::Degraded => StatusCode::OK,
        Health::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
    };
    let text = match includes_reasons {
        true => serde_json::to_string(&verdict).expect("the health state is serializable") + "\n",
        false => format!("{{\"health\":\"{}\"}}\n", verdict.health.word()),
    };
    (status, [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")], text).into_response()
}

/// Serves `/livez`, which always succeeds, and `/livez?ready=1`. A parameter, unlike a route, is harmless to older versions.
pub(crate) async fn liveness(State(readiness): State<ReadinessProbe>, RawQuery(query): RawQuery) -> Response {
    let is_readiness = query.is_some_and(|query| query.split('&').any(|parameter| parameter == "ready=1"));
    let (status, text) = match is_readiness.then(|| readiness()).flatten() {
        Some(obstacle) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {obstacle}\n")),
        None => (StatusCode::OK, "alive\n".to_owned()),
    };
    (status, [(CONTENT_TYPE, "text/plain; charset=utf-8"), (CACHE_CONTROL, "no-store")], text).into_response()
}
