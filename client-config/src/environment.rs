//! Overrides from the environment: `ASHLAR_DATANODE__LISTEN` is `listen` in `[datanode]`.

use std::ffi::OsString;

const PREFIX: &str = "ASHLAR_";

/// The variables that the command line reads itself.
const RESERVED: [&str; 3] = ["ASHLAR_CLUSTER", "ASHLAR_CONFIG", "ASHLAR_READ_FROM"];

/// An environment variable that overrides a key of a section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Variable {
    pub name: String,
    pub keys: Vec<String>,
    pub value: String,
}

/// Returns the variables that override a key of a section, sorted by name.
///
/// Names without a double underscore are ignored, because scripts use the same prefix.
pub fn variables(environment: impl Iterator<Item = (OsString, OsString)>) -> Vec<Variable> {
    let mut overrides: Vec<_> = environment
        .filter_map(|(name, value)| {
            let name = name.into_string().ok()?;
            let value = value.into_string().ok()?;
            let rest = name.strip_prefix(PREFIX)?;
            if RESERVED.contains(&name.as_str()) || !rest.contains("__") {
                return None;
            }
            let keys = rest.split("__").map(str::to_lowercase).collect();
            Some(Variable { name, keys, value })
        })
        .collect();
    overrides.sort_by(|a, b| a.name.cmp(&b.name));
    overrides
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_section_overrides_are_read() {
        let all = [
            ("ASHLAR_DATANODE__LISTEN", "127.0.0.1:1"),
            ("ASHLAR_CLUSTER", "127.0.0.1:2"),
            ("ASHLAR_BUILD_DIR", "/tmp"),
            ("PATH", "/bin"),
        ];
        let found = variables(all.into_iter().map(|(name, value)| (name.into(), value.into())));
        let expected = Variable {
            name: "ASHLAR_DATANODE__LISTEN".to_owned(),
            keys: vec!["datanode".to_owned(), "listen".to_owned()],
            value: "127.0.0.1:1".to_owned(),
        };
        assert_eq!(found, [expected]);
    }
}
