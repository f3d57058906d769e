//! Checks that the rules of docs/operations/alerts.yml see the states that tests provoke.

use anyhow::{Context as _, Result};

use crate::cluster::TestCluster;
use crate::http::get;
use crate::wait::until;

const RULES: &str = include_str!("../../docs/operations/alerts.yml");

/// The condition of a rule that compares one metric with a number. A rate above 0 is read as a counter above 0.
#[derive(Debug)]
struct Condition {
    metric: &'static str,
    /// One label, with the values that match.
    label: Option<(&'static str, Vec<&'static str>)>,
    is_equality: bool,
    threshold: f64,
}

impl Condition {
    fn of(alert: &str) -> Option<Self> {
        let (_, rule) = RULES.split_once(&format!("alert: {alert}\n"))?;
        let expression = rule.lines().next()?;
        let selector = &expression[expression.find("ashlar_")?..];
        let (metric, rest) = selector.split_at(selector.find(['{', '[', ')', ' '])?);
        let label = rest.strip_prefix('{').and_then(|labels| {
            let (name, values) = labels.split_once('}')?.0.split_once('=')?;
            Some((name, values.trim_matches(['~', '"']).split('|').collect()))
        });
        let (comparison, threshold) = rest.rsplit_once(' ')?;
        Some(Self { metric, label, is_equality: comparison.ends_with("=="), threshold: threshold.parse().ok()? })
    }

    /// Returns whether a line of `/metrics` meets the condition.
    fn is_met_by(&self, line: &str) -> bool {
        let Some((series, value)) = line.rsplit_once(' ') else { return false };
        let has_label = self
            .label
            .as_ref()
            .is_none_or(|(name, values)| values.iter().any(|value| series.contains(&format!("{name}=\"{value}\""))));
        let is_reached = |value: f64| if self.is_equality { value == self.threshold } else { value > self.threshold };
        series.split('{').next() == Some(self.metric) && has_label && value.parse().is_ok_and(is_reached)
    }
}

/// Waits until the metrics of a process meet the condition of an alert. It does not wait for the rule's `for`.
pub async fn until_alert(cluster: &TestCluster, process: &str, alert: &str) -> Result<()> {
    let condition = Condition::of(alert).with_context(|| format!("{alert} is not a rule that compares one metric"))?;
    let address = cluster.web_address(process)?;
    let is_met = async || Ok(get(address, "/metrics", &[]).await?.text().lines().any(|line| condition.is_met_by(line)));
    until(&format!("{process} meets {condition:?}"), is_met).await
}
