//! The requests that users send now, and the load of the last hour. All of it requires the superuser.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use proto::v1;
use serde::Serialize;

use crate::admin::Admin;
use crate::boxed;
use crate::model::error::{Error, Fault};

/// The requests of a user in the last five to ten seconds, on all namenodes. The JSON keys are a stable interface.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[non_exhaustive]
pub struct UserActivity {
    /// The uid. Requests without credentials have the highest one.
    pub uid: u32,
    /// The name, if the cluster has such a user.
    pub name: Option<String>,
    /// The requests per second.
    pub requests: f64,
    /// The number of threads of the namenodes that they keep busy.
    pub load: f64,
    /// The average number of them that wait for their turn.
    pub waiting: f64,
    /// The bytes of content that they commit per second.
    pub written_bytes: f64,
    /// The number of connections that have sent them.
    pub client_count: u32,
    /// The busiest of these connections, in descending order.
    pub clients: Vec<ClientActivity>,
}

/// The requests that one connection to a namenode sends for a user.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[non_exhaustive]
pub struct ClientActivity {
    /// The address of the client, which may be a gateway.
    pub address: String,
    /// The client's description of itself, if it has a session.
    pub description: Option<String>,
    /// The requests per second.
    pub requests: f64,
}

/// The load of the cluster in an interval. Rates are per second.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
#[non_exhaustive]
pub struct LoadSample {
    /// The time between this interval and the newest one.
    pub age: Duration,
    /// The requests that all namenodes have answered.
    pub requests: f64,
    /// The median of their latency on the busiest namenode; `None` without requests.
    pub median: Option<Duration>,
    /// The 99th percentile of that latency.
    pub p99: Option<Duration>,
    /// The bytes of blocks that datanodes have sent.
    pub sent_bytes: f64,
    /// The bytes of blocks that datanodes have received, for each replica.
    pub received_bytes: f64,
}

impl UserActivity {
    /// Returns the name of the user, or else its uid.
    pub fn label(&self) -> String {
        self.name.clone().unwrap_or_else(|| self.uid.to_string())
    }

    pub(crate) fn from_wire(wire: v1::RecentUser) -> Self {
        let mut activity = Self::default();
        activity.add(wire);
        activity
    }

    fn add(&mut self, wire: v1::RecentUser) {
        let span = wire.span_micros.max(1) as f64;
        let per_second = |count: u64| count as f64 * 1e6 / span;
        self.uid = wire.uid;
        self.name = Some(wire.name).filter(|name| !name.is_empty());
        self.requests += per_second(wire.requests);
        self.load += wire.busy_micros as f64 / span;
        self.waiting += wire.waited_micros as f64 / span;
        self.written_bytes += per_second(wire.written_bytes);
        self.client_count = self.client_count.saturating_add(wire.client_count);
        self.clients.extend(wire.clients.into_iter().map(|client| ClientActivity {
            address: client.address,
            description: Some(client.description).filter(|description| !description.is_empty()),
            requests: per_second(client.requests),
        }));
        self.clients.sort_by(|first, second| second.requests.total_cmp(&first.requests));
    }
}

impl Admin {
    /// Returns the users who have sent requests in the last seconds, the one with the highest load first.
    #[boxed]
    pub async fn user_activity(&self) -> Result<Vec<UserActivity>, Error> {
        let request = v1::ActivityRequest { with_recent: true, ..Default::default() };
        let mut users = BTreeMap::<u32, UserActivity>::new();
        for reply in self.activity_of(&self.running_members().await, request).await? {
            reply.recent.into_iter().for_each(|user| users.entry(user.uid).or_default().add(user));
        }
        let mut users = Vec::from_iter(users.into_values());
        users.sort_by(|first, second| second.load.total_cmp(&first.load));
        Ok(users)
    }

    /// Returns the load of up to an hour, the newest interval last. It covers the configured namenodes that reply, since their start.
    #[boxed]
    pub async fn load_history(&self) -> Result<Vec<LoadSample>, Error> {
        let request = v1::ActivityRequest { with_history: true, ..Default::default() };
        Ok(merge_histories(&self.activity_of(&self.config.namenodes, request).await?))
    }

    /// Returns the addresses of all members that reply, or else the configured ones, whose errors the caller then gets.
    pub(super) async fn running_members(&self) -> Vec<String> {
        let statuses = self.status_of_all_members().await.into_iter();
        // A member may be reachable at two addresses.
        let members = statuses.filter_map(|(address, status)| Some((status.ok()?.member.node, address)));
        let addresses = Vec::from_iter(BTreeMap::from_iter(members).into_values());
        if addresses.is_empty() { self.config.namenodes.clone() } else { addresses }
    }

    /// Returns the replies of some members. Fails only if none replies.
    pub(super) async fn activity_of(
        &self,
        addresses: &[String],
        request: v1::ActivityRequest,
    ) -> Result<Vec<v1::ActivityReply>, Error> {
        let call = |mut member: v1::admin_client::AdminClient<_>| async move { member.activity(request).await };
        let mut last_fault = Fault::Configuration("no namenode is configured".to_owned());
        let mut replies = Vec::new();
        for result in join_all(addresses.iter().map(|address| self.call_member(address, call))).await {
            match result {
                Ok(reply) => replies.push(reply.into_inner()),
                Err(fault) => last_fault = fault,
            }
        }
        if replies.is_empty() { Err(Error::new("get", "the activity of users", last_fault)) } else { Ok(replies) }
    }
}

/// Joins the histories of members at their newest intervals.
fn merge_histories(replies: &[v1::ActivityReply]) -> Vec<LoadSample> {
    let length = replies.iter().map(|reply| reply.history.len()).max().unwrap_or(0);
    let interval = Duration::from_secs(replies.first().map_or(0, |reply| reply.interval_seconds.into()));
    let merge = |steps: usize| {
        let intervals = replies.iter().filter_map(|reply| reply.history.iter().nth_back(steps));
        let busiest = intervals.clone().max_by(|first, second| first.requests.total_cmp(&second.requests));
        let latency = |micros: fn(&v1::LoadInterval) -> u64| {
            busiest.map(micros).filter(|micros| *micros > 0).map(Duration::from_micros)
        };
        LoadSample {
            age: interval * steps as u32,
            requests: intervals.clone().map(|interval| interval.requests).sum(),
            median: latency(|interval| interval.median_micros),
            p99: latency(|interval| interval.p99_micros),
            // Every member receives the heartbeats of all datanodes.
            sent_bytes: intervals.clone().map(|interval| interval.sent_bytes).fold(0.0, f64::max),
            received_bytes: intervals.map(|interval| interval.received_bytes).fold(0.0, f64::max),
        }
    };
    (0..length).rev().map(merge).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_of_a_restarted_member_joins_at_the_newest_interval() {
        let interval = |requests, median_micros| v1::LoadInterval {
            requests,
            median_micros,
            sent_bytes: 7.0,
            ..Default::default()
        };
        let reply = |history| v1::ActivityReply { history, interval_seconds: 30, ..Default::default() };
        let merged = merge_histories(&[reply(vec![interval(0.0, 0), interval(1.0, 5)]), reply(vec![interval(9.0, 6)])]);
        let facts =
            merged.iter().map(|sample| (sample.age.as_secs(), sample.requests, sample.median, sample.sent_bytes));
        assert_eq!(Vec::from_iter(facts), [(30, 0.0, None, 7.0), (0, 10.0, Some(Duration::from_micros(6)), 7.0)]);
    }
}
