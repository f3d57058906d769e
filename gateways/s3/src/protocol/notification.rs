//! Converts between the notification configuration of a bucket and its rules.

use client::objects::notification::{self, NotificationRule};
use s3s::dto::{
    Event, FilterRule, FilterRuleName, GetBucketNotificationConfigurationOutput, NotificationConfiguration,
    NotificationConfigurationFilter, QueueConfiguration, S3KeyFilter, TopicConfiguration,
};
use s3s::xml::{DeError, Deserializer};
use s3s::{S3Error, S3ErrorCode, S3Result};
use sha2::{Digest as _, Sha256};

use crate::protocol::failure::{invalid, not_implemented, xml_safe};
use crate::protocol::xml;

pub(crate) fn parse(document: NotificationConfiguration) -> S3Result<Vec<NotificationRule>> {
    if document.event_bridge_configuration.is_some() || document.lambda_function_configurations.is_some() {
        return Err(not_implemented("Delivery to EventBridge or Lambda"));
    }
    let mut rules = Vec::new();
    for QueueConfiguration { events, filter, id, queue_arn } in document.queue_configurations.unwrap_or_default() {
        rules.push(parse_rule(id, queue_arn, events, filter)?);
    }
    let queue_count = rules.len();
    for TopicConfiguration { events, filter, id, topic_arn } in document.topic_configurations.unwrap_or_default() {
        rules.push(parse_rule(id, topic_arn, events, filter)?);
    }
    notification::validate(&rules).map_err(|error| invalid(xml_safe(&error.to_string())))?;
    if rules.iter().enumerate().any(|(index, rule)| rule.is_topic() != (index >= queue_count)) {
        return Err(invalid("a queue needs an ARN of the service sqs, and a topic one of sns"));
    }
    Ok(rules)
}

/// Refuses unknown elements, also empty ones. `s3s` skips them, so a misspelled one would remove all rules.
pub(crate) fn check_elements(document: &[u8]) -> S3Result<()> {
    let result = Deserializer::new(document).named_element("NotificationConfiguration", |root| {
        root.for_each_element(|element, name| match name {
            b"QueueConfiguration" => element.content::<QueueConfiguration>().map(drop),
            b"TopicConfiguration" => element.content::<TopicConfiguration>().map(drop),
            _ => Err(DeError::UnexpectedTagName),
        })
    });
    result.map_err(|_| S3Error::new(S3ErrorCode::MalformedXML))
}

fn parse_rule(
    id: Option<String>,
    arn: String,
    events: Vec<Event>,
    filter: Option<NotificationConfigurationFilter>,
) -> S3Result<NotificationRule> {
    let mut prefix = None;
    let mut suffix = None;
    for FilterRule { name, value } in filter.and_then(|filter| filter.key?.filter_rules).unwrap_or_default() {
        let slot = match name.map(|name| name.as_str().to_ascii_lowercase()).as_deref() {
            Some("prefix") => &mut prefix,
            Some("suffix") => &mut suffix,
            _ => return Err(invalid("the name of a filter rule must be prefix or suffix")),
        };
        if slot.replace(value.unwrap_or_default()).is_some() {
            return Err(invalid("a filter has at most one prefix and one suffix"));
        }
    }
    let mut rule = NotificationRule::default();
    rule.arn = arn;
    rule.events = events.into_iter().map(String::from).collect();
    rule.prefix = prefix.unwrap_or_default();
    rule.suffix = suffix.unwrap_or_default();
    // An id that follows from the content stays the same when a tool applies its configuration again.
    let derived_id = hex::encode(&Sha256::digest(notification::encode(std::slice::from_ref(&rule)))[..8]);
    rule.id = id.filter(|id| !id.is_empty()).unwrap_or(derived_id);
    if ![&rule.id, &rule.arn, &rule.prefix, &rule.suffix].into_iter().all(|text| xml::is_valid_text(text)) {
        return Err(invalid("a rule contains a character that XML does not allow"));
    }
    Ok(rule)
}

pub(crate) fn document(rules: Vec<NotificationRule>) -> GetBucketNotificationConfigurationOutput {
    let mut output = GetBucketNotificationConfigurationOutput::default();
    for rule in rules {
        let is_topic = rule.is_topic();
        let filter = filter(&rule);
        let id = Some(rule.id);
        let events = rule.events.into_iter().map(Event::from).collect();
        if is_topic {
            output.topic_configurations.get_or_insert_default().push(TopicConfiguration {
                events,
                filter,
                id,
                topic_arn: rule.arn,
            });
        } else {
            output.queue_configurations.get_or_insert_default().push(QueueConfiguration {
                events,
                filter,
                id,
                queue_arn: rule.arn,
            });
        }
    }
    output
}

fn filter(rule: &NotificationRule) -> Option<NotificationConfigurationFilter> {
    let filter_rules: Vec<_> = [("prefix", &rule.prefix), ("suffix", &rule.suffix)]
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| FilterRule { name: Some(FilterRuleName::from_static(name)), value: Some(value.clone()) })
        .collect();
    (!filter_rules.is_empty())
        .then_some(NotificationConfigurationFilter { key: Some(S3KeyFilter { filter_rules: Some(filter_rules) }) })
}
