//! Checks that every CBOR field and variant of the newest release keeps its number. The archives and the golden bytes miss a
//! renumbered field if none of their rows sets it.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::layers::{crates, sources, workspace};

fn released_list() -> PathBuf {
    workspace().join("integration-tests/released/field-numbers.txt")
}

/// Returns the identifier at the start of `text`.
fn identifier(text: &str) -> &str {
    text.split(|character: char| !character.is_alphanumeric() && character != '_').next().unwrap_or_default()
}

/// Returns the numbers of the attributes `#[n(N)]` and `#[cbor(n(N), ..)]` in a line.
fn numbers(line: &str) -> impl Iterator<Item = u32> {
    let attributes = line.split("#[").skip(1).map(|attribute| attribute.strip_prefix("cbor(").unwrap_or(attribute));
    attributes.filter_map(|attribute| identifier(attribute.strip_prefix("n(")?).parse().ok())
}

/// Returns a line `PATH NUMBER` for each numbered field and variant of formatted source code. A field of a tuple is named
/// after its position.
fn numbered_fields(source: &str) -> Vec<String> {
    let mut fields = Vec::new();
    // The enclosing type and variant, each with its indentation.
    let mut scopes: Vec<(usize, &str)> = Vec::new();
    let mut pending_number = None;
    for line in source.lines() {
        let code = line.trim_start();
        if code.is_empty() || code.starts_with("//") {
            continue;
        }
        if code.starts_with("#[") && code.ends_with(']') {
            pending_number = numbers(code).next().or(pending_number);
            continue;
        }
        let indentation = line.len() - code.len();
        scopes.retain(|(outer, _)| *outer < indentation);
        let (attribute, code) = code.split_once("] ").filter(|_| code.starts_with("#[")).unwrap_or(("", code));
        let number = pending_number.take().or_else(|| numbers(attribute).next());
        let item = code.split_once(' ').filter(|(word, _)| identifier(word) == "pub").map_or(code, |(_, item)| item);
        let type_name = item.strip_prefix("struct ").or_else(|| item.strip_prefix("enum "));
        // Only transparent wrappers and the patterns of macros have no name.
        let Some(name) = type_name.or(number.map(|_| item)).map(identifier).filter(|name| !name.is_empty()) else {
            continue;
        };
        scopes.push((indentation, name));
        let path = scopes.iter().map(|(_, name)| *name).collect::<Vec<_>>().join(".");
        fields.extend(number.map(|number| format!("{path} {number}")));
        fields.extend(numbers(item).enumerate().map(|(position, number)| format!("{path}.{position} {number}")));
    }
    fields
}

fn current_fields() -> BTreeSet<String> {
    let sources = crates().into_iter().flat_map(|directory| sources(&directory).into_values());
    // The tests at the end of a file define types of their own.
    sources.flat_map(|source| numbered_fields(source.split("\nmod tests {").next().unwrap_or_default())).collect()
}

#[test]
fn released_fields_keep_their_numbers() {
    let released = std::fs::read_to_string(released_list()).expect("the list is readable");
    let current = current_fields();
    let missing: Vec<&str> = released.lines().filter(|field| !current.contains(*field)).collect();
    assert!(!released.is_empty());
    assert!(
        missing.is_empty(),
        "released data has these fields, which are removed or have another number: {missing:#?}\n\
         Names are not stored: after a rename, change the name in {} too.",
        released_list().display()
    );
}

#[test]
fn fields_of_structs_variants_and_tuples_are_found() {
    let source = "
pub(crate) struct Row {
    /// Not #[n(7)].
    #[n(0)]
    #[cbor(default)]
    pub name: Name,
    #[cbor(n(2), default)] flag: bool,
    cache: u8,
}
enum Step {
    #[n(0)]
    Move(#[n(1)] From, #[n(0)] To),
    #[n(3)]
    Wait {
        #[n(0)]
        until: Time,
    },
}";
    let expected = [
        "Row.name 0",
        "Row.flag 2",
        "Step.Move 0",
        "Step.Move.0 1",
        "Step.Move.1 0",
        "Step.Wait 3",
        "Step.Wait.until 0",
    ];
    assert_eq!(numbered_fields(source), expected);
}

#[test]
#[ignore = "writes the list for a new release"]
fn write_the_field_numbers() {
    let lines: String = current_fields().into_iter().map(|field| field + "\n").collect();
    std::fs::write(released_list(), lines).expect("the list is writable");
}
