//! Converts a document of the AWS CLI to the XML of its request.

use quick_xml::escape::escape;
use serde_json::{Map, Value};

pub(super) fn to_xml(text: &str, root: &str) -> Result<String, String> {
    let mut fields: Map<String, Value> = serde_json::from_str(text).map_err(|error| error.to_string())?;
    // The output of `get-bucket-lifecycle-configuration` has this header among its fields.
    fields.remove("TransitionDefaultMinimumObjectSize");
    let mut xml = String::new();
    write_element(&mut xml, root, &Value::Object(fields))?;
    Ok(xml)
}

/// The depth of the recursion is bounded by that of the JSON parser.
fn write_element(xml: &mut String, name: &str, value: &Value) -> Result<(), String> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphabetic()) {
        return Err(format!("the element {name:?} is not supported"));
    }
    let mut content = String::new();
    match value {
        Value::Null => return Ok(()),
        // A list has the plural of the name of its elements.
        Value::Array(items) => {
            return items.iter().try_for_each(|item| write_element(xml, name.strip_suffix('s').unwrap_or(name), item));
        }
        Value::Object(fields) => {
            fields.iter().try_for_each(|(name, value)| write_element(&mut content, name, value))?
        }
        Value::String(text) => content.push_str(&escape(text)),
        Value::Bool(_) | Value::Number(_) => content = value.to_string(),
    }
    xml.push_str(&format!("<{name}>{content}</{name}>"));
    Ok(())
}
