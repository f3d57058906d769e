//! Translates policies so that a gateway decides as the source did, and never allows more (invariant 4).

use s3_gateway::documents::{self, InvalidDocument};
use serde_json::{Map, Value, json};

use super::actions;

const VERSION: &str = "2012-10-17";
const S3_ARN: &str = "arn:aws:s3:::";
/// The maximum number of statements of a policy, and of actions in one. The longest valid policy has fewer.
const MAX_ITEMS: usize = 1000;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Translation {
    /// `None` if no statement is left.
    pub(crate) document: Option<String>,
    /// The descriptions of what is left out.
    pub(crate) omitted: Vec<String>,
}

/// Translates the policy of a user, a group or a service account. The result always has a document.
pub(crate) fn translate_for_account(policy: &Value) -> Translation {
    let mut translation = translate(policy, true, &|statement| Ok(statement), &documents::check_policy);
    let stand_in = match translation.has_lost_denial {
        true => json!({"Effect": "Deny", "Action": "s3:*", "Resource": "*"}),
        // A policy needs a statement, and this one applies to no request.
        false => json!({"Effect": "Allow", "Action": "admin:None", "Resource": "*"}),
    };
    if translation.has_lost_denial {
        translation.result.omitted.push("it denies everything until you rewrite it".to_owned());
    }
    translation.result.document.get_or_insert_with(|| document(&[stand_in]));
    translation.result
}

/// Translates the policy of a bucket. Only statements for everyone are kept, because other principals are those of the source.
pub(crate) fn translate_for_bucket(text: &[u8], bucket: &str, is_minio: bool) -> Translation {
    let for_everyone = |mut statement: Map<String, Value>| {
        let principal = statement.get("Principal").map(|principal| principal.get("AWS").unwrap_or(principal));
        if !list(principal).contains(&&json!("*")) {
            return Err("its principals are accounts of the source".to_owned());
        }
        statement.insert("Principal".to_owned(), json!({"AWS": ["*"]}));
        // MinIO consults the policy of a bucket only for unsigned requests.
        if is_minio {
            let conditions = statement.entry("Condition").or_insert_with(|| json!({})).as_object_mut();
            let missing =
                conditions.and_then(|conditions| conditions.entry("Null").or_insert_with(|| json!({})).as_object_mut());
            missing.ok_or("its conditions are invalid")?.insert("aws:userid".to_owned(), json!("true"));
        }
        Ok(statement)
    };
    let policy = serde_json::from_slice(text).unwrap_or_default();
    let mut translation =
        translate(&policy, is_minio, &for_everyone, &|text| documents::check_bucket_policy(text, bucket, |_| false));
    if translation.has_lost_denial {
        translation.result.omitted.push("without that, all of it is left out, and the bucket is private".to_owned());
    }
    translation.result
}

struct PartialTranslation {
    result: Translation,
    /// Whether a `Deny` may be missing, in which case there is no document.
    has_lost_denial: bool,
}

type Statement = Map<String, Value>;
type Validator<'a> = &'a dyn Fn(&str) -> Result<(), InvalidDocument>;

fn translate(
    policy: &Value,
    is_minio: bool,
    adapt: &dyn Fn(Statement) -> Result<Statement, String>,
    validate: Validator<'_>,
) -> PartialTranslation {
    let (mut kept, mut omitted, mut has_lost_denial) = (Vec::new(), Vec::new(), false);
    let statements = list(policy.get("Statement"));
    if !policy.is_object() || statements.len() > MAX_ITEMS {
        (omitted, has_lost_denial) = (vec!["it is not a policy of a supported size".to_owned()], true);
    }
    for (number, original) in (1..).zip(statements).take(MAX_ITEMS) {
        let is_denial = original.get("Effect") != Some(&json!("Allow"));
        let mut report = |reason: String| omitted.push(format!("statement {number}: {reason}"));
        let translated =
            original.as_object().cloned().ok_or_else(|| "it is not an object".to_owned()).and_then(|mut statement| {
                statement.retain(|name, value| name != "Sid" && !value.is_null());
                if is_minio {
                    statement = with_user_names(statement);
                    if !replace_actions(&mut statement, is_denial, &mut report)? {
                        return Ok(None);
                    }
                    add_buckets(&mut statement);
                }
                let mut statement = adapt(statement)?;
                if is_minio && is_denial && !drop_idle_actions(&mut statement, validate)? {
                    return Ok(None);
                }
                validate(&document(&[statement.clone().into()])).map_err(|error| error.to_string())?;
                Ok(Some(Value::Object(statement)))
            });
        match translated {
            Ok(statement) => kept.extend(statement),
            Err(reason) => {
                report(reason);
                has_lost_denial |= is_denial;
            }
        }
    }
    let mut document = (!kept.is_empty()).then(|| document(&kept));
    if let Some(Err(error)) = document.as_deref().map(validate) {
        omitted.push(error.to_string());
        has_lost_denial = true;
    }
    document.take_if(|_| has_lost_denial);
    PartialTranslation { result: Translation { document, omitted }, has_lost_denial }
}

/// Returns a document with one statement on each line.
fn document(statements: &[Value]) -> String {
    let lines: Vec<_> = statements.iter().map(|statement| format!("  {statement}")).collect();
    format!("{{\"Version\": \"{VERSION}\", \"Statement\": [\n{}\n]}}\n", lines.join(",\n"))
}

/// Returns the items of a field that has one value or a list.
fn list(field: Option<&Value>) -> Vec<&Value> {
    match field {
        Some(Value::Array(items)) => items.iter().collect(),
        Some(Value::Null) | None => Vec::new(),
        Some(item) => vec![item],
    }
}

/// In MinIO, the id of a user is its name.
fn with_user_names(statement: Statement) -> Statement {
    let text = Value::Object(statement)
        .to_string()
        .replace("${aws:userid}", "${aws:username}")
        .replace("\"aws:userid\"", "\"aws:username\"");
    serde_json::from_str(&text).unwrap_or_default()
}

/// Replaces the actions with their equivalents. Returns whether any are left.
fn replace_actions(
    statement: &mut Statement,
    is_denial: bool,
    report: &mut impl FnMut(String),
) -> Result<bool, String> {
    let (field, is_negated) = match (statement.remove("Action"), statement.remove("NotAction")) {
        (Some(field), None) => (field, false),
        (None, Some(field)) => (field, true),
        _ => return Err("it needs one of Action and NotAction".to_owned()),
    };
    let patterns: Option<Vec<&str>> = list(Some(&field)).into_iter().map(Value::as_str).collect();
    let patterns = patterns.filter(|patterns| patterns.len() <= MAX_ITEMS).ok_or("its actions are invalid")?;
    let names = |pattern: &str, action: &str| documents::action_matches(pattern, &format!("s3:{action}"));
    if !is_denial && !is_negated {
        let is_lost = |pattern: &&str| actions::equivalents(|action| names(pattern, action), true).is_empty();
        let lost: Vec<_> = patterns.iter().copied().filter(is_lost).collect();
        if !lost.is_empty() {
            report(format!("Ashlar has no operations for {}", lost.join(", ")));
        }
    }
    let covers = |action: &str| patterns.iter().any(|pattern| names(pattern, action)) != is_negated;
    let stricter = actions::denied_only_here(covers);
    if is_denial && !stricter.is_empty() {
        report(format!("it denies {}, which MinIO may allow", stricter.join(", ")));
    }
    let mut actions = actions::equivalents(covers, is_denial);
    if actions.len() == documents::actions().count() {
        actions = vec!["s3:*".to_owned()];
    }
    // No request for a bucket's policy to decide has this action.
    actions.retain(|action| action != "s3:ListAllMyBuckets" || !statement.contains_key("Principal"));
    let has_actions = !actions.is_empty();
    statement.insert("Action".to_owned(), actions.into());
    Ok(has_actions)
}

/// MinIO matches a bucket as `NAME/`, so `NAME/*` covers the bucket too.
fn add_buckets(statement: &mut Statement) {
    for field in ["Resource", "NotResource"] {
        let Some(resources) = statement.get_mut(field) else { continue };
        let mut all: Vec<Value> = list(Some(resources)).into_iter().cloned().collect();
        let buckets = all.iter().filter_map(|resource| {
            let (bucket, key) = resource.as_str()?.strip_prefix(S3_ARN)?.split_once('/')?;
            key.bytes().all(|byte| byte == b'*').then(|| Value::from(format!("{S3_ARN}{bucket}")))
        });
        for bucket in buckets.collect::<Vec<_>>() {
            if !all.contains(&bucket) {
                all.push(bucket);
            }
        }
        *resources = all.into();
    }
}

/// Takes the actions out of a denial that apply to none of its resources, which a gateway refuses. Returns whether any are left.
fn drop_idle_actions(statement: &mut Statement, validate: Validator<'_>) -> Result<bool, String> {
    let validate_with = |action: &Value| {
        let mut single = statement.clone();
        single.insert("Action".to_owned(), action.clone());
        validate(&document(&[single.into()]))
    };
    validate_with(&json!("s3:*")).map_err(|error| error.to_string())?;
    let actions: Vec<Value> =
        list(statement.get("Action")).into_iter().filter(|action| validate_with(action).is_ok()).cloned().collect();
    let has_actions = !actions.is_empty();
    statement.insert("Action".to_owned(), actions.into());
    Ok(has_actions)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statements(translation: &Translation) -> Value {
        serde_json::from_str::<Value>(translation.document.as_deref().expect("a document")).expect("JSON")["Statement"]
            .clone()
    }

    #[test]
    fn actions_and_resources_get_their_meaning_in_minio() {
        let translation = translate_for_account(&json!({"Statement": [
            {"Effect": "Allow", "Action": ["s3:GetObject", "admin:ServerInfo"], "Resource": "arn:aws:s3:::home-${aws:userid}/*"},
            {"Effect": "Deny", "Action": ["s3:ListBucket", "s3:DeleteObject"], "Resource": "arn:aws:s3:::b/keep/x"},
            {"Effect": "Deny", "Action": "admin:*"},
        ]}));
        let expected = json!([
            {"Effect": "Allow", "Action": ["s3:GetObject", "s3:GetObjectVersion"],
             "Resource": ["arn:aws:s3:::home-${aws:username}/*", "arn:aws:s3:::home-${aws:username}"]},
            {"Effect": "Deny", "Action": ["s3:DeleteObject", "s3:DeleteObjectVersion"], "Resource": ["arn:aws:s3:::b/keep/x"]},
        ]);
        assert_eq!(statements(&translation), expected);
        assert_eq!(
            translation.omitted,
            [
                "statement 1: Ashlar has no operations for admin:ServerInfo",
                "statement 2: it denies s3:ListBucketVersions, which MinIO may allow"
            ]
        );
    }

    #[test]
    fn unsupported_statement_never_widens_a_right() {
        let all =
            json!({"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::b/*"});
        for (effect, expected) in [("Allow", "Allow"), ("Deny", "Deny"), ("deny", "Deny")] {
            let mut odd = all.clone();
            (odd["Effect"], odd["Condition"]) = (json!(effect), json!({"StringEquals": {"jwt:sub": "x"}}));
            let mut policy = json!({"Statement": [all, odd]});
            let of_bucket = translate_for_bucket(policy.to_string().as_bytes(), "b", true);
            assert_eq!((of_bucket.document.is_some(), of_bucket.omitted.is_empty()), (effect == "Allow", false));
            (0..2).for_each(|index| {
                drop(policy["Statement"][index].as_object_mut().expect("an object").remove("Principal"))
            });
            let of_account = translate_for_account(&policy);
            let effects: Vec<_> =
                list(Some(&statements(&of_account))).iter().map(|statement| statement["Effect"].clone()).collect();
            assert_eq!((effects, of_account.omitted.is_empty()), (vec![json!(expected)], false));
        }
    }

    #[test]
    fn named_principal_never_becomes_a_namesake() {
        let policy = json!({"Statement": {"Effect": "Allow", "Principal": {"AWS": "1000"}, "Action": "s3:*", "Resource": "arn:aws:s3:::b/*"}});
        let translation = translate_for_bucket(policy.to_string().as_bytes(), "b", false);
        assert_eq!((translation.document, translation.omitted.len()), (None, 1));
    }
}
