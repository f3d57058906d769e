//! The manifest of a released cluster's content, and its comparison with the view of a later version.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use integration_tests::Release;
use serde_json::{Map, Value};

/// The items in a cluster, by kind and name.
pub(crate) type Manifest = BTreeMap<(String, String), Value>;

/// The kinds to which a later version may add items.
const EXTENSIBLE_KINDS: [&str; 3] = ["policy", "route", "output"];

/// The keys whose values vary at run time. A manifest records only their presence.
const TRANSIENT: [&str; 28] = [
    "address",
    "applied",
    "capacity",
    "changed",
    "commit",
    "configured",
    "error",
    "eta_ms",
    "free",
    "held",
    "held_ms",
    "held_total",
    "lag",
    "last_heartbeat_ms",
    "last_index",
    "leader",
    "leads",
    "matched",
    "note",
    "oldest_unverified_ms",
    "returns",
    "scan_age_ms",
    "sessions",
    "stalled",
    "term",
    "used",
    "volumes",
    "writers",
];

/// Reads `manifest.jsonl`, which has one object per line, with its kind in `what` and its name in `name`.
pub(crate) fn released(release: Release) -> Result<Manifest> {
    let text = std::fs::read_to_string(release.file("manifest.jsonl"))?;
    let entry = |line| {
        let mut object: Map<String, Value> = serde_json::from_str(line)?;
        let mut text = |key| Some(object.remove(key)?.as_str()?.to_owned());
        let key = text("what").zip(text("name")).with_context(|| format!("neither kind nor name: {line}"))?;
        Ok((key, Value::Object(object)))
    };
    text.lines().map(entry).collect()
}

/// Serializes a manifest as JSON lines.
pub(crate) fn lines(manifest: &Manifest) -> Result<String> {
    let mut text = String::new();
    for ((kind, name), value) in manifest {
        let mut object =
            Map::from_iter([("what".to_owned(), kind.as_str().into()), ("name".to_owned(), name.as_str().into())]);
        object.extend(without_transient(value).as_object().context("expected an object")?.clone());
        text += &serde_json::to_string(&object)?;
        text.push('\n');
    }
    Ok(text)
}

fn without_transient(value: &Value) -> Value {
    let strip = |(key, value): (&String, &Value)| {
        let value =
            if TRANSIENT.contains(&key.as_str()) { Value::Object(Map::new()) } else { without_transient(value) };
        (key.clone(), value)
    };
    match value {
        Value::Object(object) => Value::Object(object.iter().map(strip).collect()),
        Value::Array(array) => Value::Array(array.iter().map(without_transient).collect()),
        other => other.clone(),
    }
}

/// Returns the nested keys of a JSON value, without the values. An array yields the union of its elements' keys,
/// because each may omit some.
pub(crate) fn keys(value: &Value) -> Value {
    let mut key_tree = Map::new();
    match value {
        Value::Object(object) => key_tree.extend(object.iter().map(|(key, value)| (key.clone(), keys(value)))),
        Value::Array(array) => array.iter().for_each(|element| merge(&mut key_tree, keys(element))),
        _ => {}
    }
    Value::Object(key_tree)
}

fn merge(target: &mut Map<String, Value>, source: Value) {
    let Value::Object(source) = source else { return };
    for (key, value) in source {
        if let Value::Object(existing) = target.entry(key).or_insert_with(|| Value::Object(Map::new())) {
            merge(existing, value);
        }
    }
}

/// Returns one line for each difference between the manifests.
pub(crate) fn compare(mut expected: Manifest, actual: &Manifest) -> Vec<String> {
    let mut report = Vec::new();
    for (key, value) in actual {
        let (kind, name) = key;
        match expected.remove(key) {
            Some(expected) => differences(&expected, value, &format!("{kind} {name}:"), &mut report),
            None if EXTENSIBLE_KINDS.contains(&kind.as_str()) => {}
            None => report.push(format!("{kind} {name}: was not there before")),
        }
    }
    report.extend(expected.into_keys().map(|(kind, name)| format!("{kind} {name}: is gone")));
    report
}

/// Fails unless `actual` has exactly the entries of these kinds that the release had. Other kinds are ignored.
pub(crate) fn ensure_unchanged(release: Release, kinds: &[&str], mut actual: Manifest) -> Result<()> {
    let mut expected = released(release)?;
    for manifest in [&mut expected, &mut actual] {
        manifest.retain(|(kind, _), _| kinds.contains(&kind.as_str()));
    }
    ensure_same(&compare(expected, &actual))
}

/// Fails with the lines of [`compare`], if there are any.
pub(crate) fn ensure_same(report: &[String]) -> Result<()> {
    ensure!(report.is_empty(), "{} differences:\n{}", report.len(), report.join("\n"));
    Ok(())
}

/// Appends the differences between two values to `report`. Added keys are allowed, and an expected empty object matches
/// any value.
fn differences(expected: &Value, actual: &Value, location: &str, report: &mut Vec<String>) {
    match (expected, actual) {
        (Value::Object(expected), _) if expected.is_empty() => {}
        (Value::Object(expected), Value::Object(actual)) => {
            for (key, value) in expected {
                let location = format!("{location} {key}");
                match actual.get(key) {
                    Some(actual) => differences(value, actual, &location, report),
                    None => report.push(format!("{location} is missing")),
                }
            }
        }
        (Value::Array(expected), Value::Array(actual)) if expected.len() == actual.len() => {
            expected.iter().zip(actual).for_each(|(expected, actual)| differences(expected, actual, location, report));
        }
        _ if expected == actual => {}
        _ => report.push(format!("{location} was {expected} and is {actual}")),
    }
}

#[test]
fn only_removed_and_changed_keys_are_differences() {
    let manifest_of = |value| Manifest::from([(("file".to_owned(), "/a".to_owned()), value)]);
    let baseline = serde_json::json!({"length": 1, "free": {}, "parts": [{"number": 1}]});
    let diff = |actual| compare(manifest_of(baseline.clone()), &manifest_of(actual));
    let compatible = serde_json::json!({"length": 1, "free": 77, "parts": [{"number": 1, "new": 2}], "new": 3});
    assert_eq!(diff(compatible), Vec::<String>::new());
    let incompatible = serde_json::json!({"length": 2, "parts": []});
    let expected =
        ["file /a: free is missing", "file /a: length was 1 and is 2", "file /a: parts was [{\"number\":1}] and is []"];
    assert_eq!(diff(incompatible), expected);
    assert_eq!(compare(manifest_of(baseline), &Manifest::new()), ["file /a: is gone"]);
}
