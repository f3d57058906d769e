//! A webhook on loopback that collects event notifications.

use std::net::SocketAddr;

use anyhow::{Context as _, Result};
use client::objects::notification::NotificationRule;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::cluster::TestCluster;

#[derive(Debug, Default)]
struct WebhookState {
    is_failing: bool,
    /// The accepted records, without repetitions.
    records: Vec<Value>,
}

/// A webhook that runs until it is dropped.
#[derive(Debug)]
pub struct TestWebhook {
    state: watch::Sender<WebhookState>,
    server: JoinHandle<()>,
}

impl TestWebhook {
    /// Starts a webhook, and subscribes it to a bucket as a target with the bucket's name.
    pub async fn subscribe(cluster: &TestCluster, bucket: &str) -> Result<Self> {
        let listener = TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await?;
        cluster.ashlar(&[
            "admin",
            "target",
            "add",
            bucket,
            "--webhook",
            &format!("http://{}", listener.local_addr()?),
        ])?;
        let rule = NotificationRule::new("all", bucket, &["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]);
        let client = cluster.client().await?;
        client.objects().set_notification_rules(bucket, &[rule]).await?;
        client.close().await?;
        let state = watch::Sender::default();
        Ok(Self { server: tokio::spawn(serve(listener, state.clone())), state })
    }

    pub fn set_failing(&self, is_failing: bool) {
        self.state.send_modify(|state| state.is_failing = is_failing);
    }

    /// Returns the event name and one field of the object for each record, in the order of their first arrival.
    pub fn received(&self, field: &str) -> Vec<String> {
        let line = |record: &Value| {
            [&record["eventName"], &record["s3"]["object"][field]].map(|value| value.as_str().unwrap_or("-")).join(" ")
        };
        self.state.borrow().records.iter().map(line).collect()
    }
}

impl Drop for TestWebhook {
    fn drop(&mut self) {
        self.server.abort();
    }
}

async fn serve(listener: TcpListener, state: watch::Sender<WebhookState>) {
    while let Ok((stream, _)) = listener.accept().await {
        // A gateway may be killed during its request.
        tokio::spawn(answer(BufReader::new(stream), state.clone()));
    }
}

async fn answer(mut stream: BufReader<TcpStream>, state: watch::Sender<WebhookState>) -> Result<()> {
    let mut body = Vec::new();
    let mut lines = (&mut stream).lines();
    while let Some(line) = lines.next_line().await?.filter(|line| !line.is_empty()) {
        if let Some(length) = line.strip_prefix("content-length: ") {
            body.resize(length.parse()?, 0);
        }
    }
    stream.read_exact(&mut body).await?;
    let message: Value = serde_json::from_slice(&body)?;
    let is_failing = state.borrow().is_failing;
    for record in message["Records"].as_array().context("no records")?.iter().filter(|_| !is_failing) {
        state.send_modify(|state| {
            if !state.records.contains(record) {
                state.records.push(record.clone());
            }
        });
    }
    let status = if is_failing { "503 Service Unavailable" } else { "200 OK" };
    Ok(stream
        .write_all(format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").as_bytes())
        .await?)
}
