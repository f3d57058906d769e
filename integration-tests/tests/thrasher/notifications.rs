//! Checks that a webhook receives the acknowledged changes of a bucket in their order, while it fails and a gateway is killed.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use client::Client;
use integration_tests::thrasher::ThrasherRng;
use integration_tests::{GatewayProcess, TestCluster, TestWebhook, until};
use types::VersionId;

pub(crate) struct NotificationCheck {
    webhook: TestWebhook,
    gateways: Vec<GatewayProcess>,
    acknowledged: Vec<String>,
}

impl NotificationCheck {
    pub(crate) async fn start(cluster: &TestCluster, bucket: &str) -> Result<Self> {
        let webhook = TestWebhook::subscribe(cluster, bucket).await?;
        let arguments = ["s3", "--set", "s3.listen=127.0.0.1:0", "--set", "s3.root=/", "--config"];
        let start_gateway = || GatewayProcess::start(cluster.command().args(arguments).arg(cluster.config("s3")));
        Ok(Self { webhook, gateways: vec![start_gateway()?, start_gateway()?], acknowledged: Vec::new() })
    }

    pub(crate) fn expect(&mut self, event: &str, version: VersionId) {
        self.acknowledged.push(format!("{event} {}", version.label()));
    }

    pub(crate) fn inject_faults(&mut self, rng: &mut ThrasherRng) {
        self.webhook.set_failing(rng.roll(4) == 0);
        if self.gateways.len() > 1 && rng.roll(8) == 0 {
            self.gateways.remove(rng.roll(2) as usize);
        }
    }

    pub(crate) fn end_faults(&self) {
        self.webhook.set_failing(false);
    }

    /// Checks the notifications after the deletion of the bucket.
    #[expect(clippy::print_stdout, reason = "the summary of a run")]
    pub(crate) async fn finish(self, client: &Client) -> Result<()> {
        until("the backlog is delivered", async || Ok(client.objects().subscriptions().await?.is_empty())).await?;
        let received = self.webhook.received("versionId");
        println!(
            "notifications: {} received, {} of them for acknowledged requests",
            received.len(),
            self.acknowledged.len()
        );
        let known = received.iter().filter(|line| self.acknowledged.contains(line));
        ensure!(known.eq(&self.acknowledged), "received {received:?} for {:?}", self.acknowledged);
        // A request with an unknown outcome has a notification exactly if it took effect, so no version remains.
        let versions =
            |event: &str| received.iter().filter_map(|line| line.strip_prefix(event)).collect::<BTreeSet<_>>();
        ensure!(versions("ObjectCreated:Put") == versions("ObjectRemoved:Delete"), "unpaired events in {received:?}");
        Ok(())
    }
}
