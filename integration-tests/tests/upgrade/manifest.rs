//! The list of what the released cluster holds, and how what a later version finds there differs from it.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use integration_tests::Release;
use serde_json::{Map, Value};

/// Each thing in a cluster, by its kind and its name.
pub(crate) type Manifest = BTreeMap<(String, String), Value>;

/// Kinds of which a later version may have more.
const OPEN: [&str; 3] = ["policy", "route", "output"];

/// Keys whose values are of the moment and not of the state: that they are there is all that a manifest has of them.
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

/// Reads `manifest.jsonl`: an object a line, with its kind in `what` and its name in `name`.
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

/// The lines of a manifest.
pub(crate) fn lines(manifest: &Manifest) -> Result<String> {
    let mut text = String::new();
    for ((what, name), value) in manifest {
        let mut object =
            Map::from_iter([("what".to_owned(), what.as_str().into()), ("name".to_owned(), name.as_str().into())]);
        object.extend(lasting(value).as_object().context("an object")?.clone());
        text += &serde_json::to_string(&object)?;
        text.push('\n');
    }
    Ok(text)
}

fn lasting(value: &Value) -> Value {
    let of = |(key, value): (&String, &Value)| {
        let value = if TRANSIENT.contains(&key.as_str()) { Value::Object(Map::new()) } else { lasting(value) };
        (key.clone(), value)
    };
    match value {
        Value::Object(object) => Value::Object(object.iter().map(of).collect()),
        Value::Array(array) => Value::Array(array.iter().map(lasting).collect()),
        other => other.clone(),
    }
}

/// The keys of a JSON document at any depth, each with those inside it. A list has those of all its elements: what one
/// leaves empty, another may have.
pub(crate) fn keys(value: &Value) -> Value {
    let mut found = Map::new();
    match value {
        Value::Object(object) => found.extend(object.iter().map(|(key, value)| (key.clone(), keys(value)))),
        Value::Array(array) => array.iter().for_each(|element| merge(&mut found, keys(element))),
        _ => {}
    }
    Value::Object(found)
}

fn merge(into: &mut Map<String, Value>, more: Value) {
    let Value::Object(more) = more else { return };
    for (key, value) in more {
        if let Value::Object(known) = into.entry(key).or_insert_with(|| Value::Object(Map::new())) {
            merge(known, value);
        }
    }
}

/// What `wanted` has and `found` has not, or otherwise, a line for each.
pub(crate) fn compare(mut wanted: Manifest, found: &Manifest) -> Vec<String> {
    let mut different = Vec::new();
    for (key, value) in found {
        let (what, name) = key;
        match wanted.remove(key) {
            Some(wanted) => differences(&wanted, value, &format!("{what} {name}:"), &mut different),
            None if OPEN.contains(&what.as_str()) => {}
            None => different.push(format!("{what} {name}: was not there before")),
        }
    }
    different.extend(wanted.into_keys().map(|(what, name)| format!("{what} {name}: is gone")));
    different
}

/// Fails unless `found` has exactly the entries of these kinds that the release had. Other kinds are ignored.
pub(crate) fn ensure_unchanged(release: Release, kinds: &[&str], mut found: Manifest) -> Result<()> {
    let mut wanted = released(release)?;
    for manifest in [&mut wanted, &mut found] {
        manifest.retain(|(what, _), _| kinds.contains(&what.as_str()));
    }
    ensure_same(&compare(wanted, &found))
}

/// Fails with the lines of [`compare`], if there are any.
pub(crate) fn ensure_same(different: &[String]) -> Result<()> {
    ensure!(different.is_empty(), "{} differences:\n{}", different.len(), different.join("\n"));
    Ok(())
}

/// Keys may have been added; an empty object stands for any value.
fn differences(wanted: &Value, found: &Value, at: &str, different: &mut Vec<String>) {
    match (wanted, found) {
        (Value::Object(wanted), _) if wanted.is_empty() => {}
        (Value::Object(wanted), Value::Object(found)) => {
            for (key, value) in wanted {
                let at = format!("{at} {key}");
                match found.get(key) {
                    Some(found) => differences(value, found, &at, different),
                    None => different.push(format!("{at} is missing")),
                }
            }
        }
        (Value::Array(wanted), Value::Array(found)) if wanted.len() == found.len() => {
            wanted.iter().zip(found).for_each(|(wanted, found)| differences(wanted, found, at, different));
        }
        _ if wanted == found => {}
        _ => different.push(format!("{at} was {wanted} and is {found}")),
    }
}

#[test]
fn what_is_added_is_no_difference_and_what_is_gone_or_changed_is() {
    let of = |value| Manifest::from([(("file".to_owned(), "/a".to_owned()), value)]);
    let wanted = serde_json::json!({"length": 1, "free": {}, "parts": [{"number": 1}]});
    let compared = |found| compare(of(wanted.clone()), &of(found));
    let same = serde_json::json!({"length": 1, "free": 77, "parts": [{"number": 1, "new": 2}], "new": 3});
    assert_eq!(compared(same), Vec::<String>::new());
    let other = serde_json::json!({"length": 2, "parts": []});
    let expected =
        ["file /a: free is missing", "file /a: length was 1 and is 2", "file /a: parts was [{\"number\":1}] and is []"];
    assert_eq!(compared(other), expected);
    assert_eq!(compare(of(wanted), &Manifest::new()), ["file /a: is gone"]);
}
