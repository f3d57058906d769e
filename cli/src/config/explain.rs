//! Lists the effective settings of a node, each with its origin.

use std::path::Path;

use serde_json::Value;

use super::{ConfigError, ConfigFile, ConfigNode, SettingOverride, environment, load_tree, read_tree};

/// The effective value of one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct EffectiveSetting {
    /// The dotted key, such as `datanode.listen`.
    pub(crate) key: String,
    /// The value, encoded as JSON.
    pub(crate) value: String,
    /// The source of the value: a position in a file, a variable, a flag, or `default`.
    pub(crate) origin: String,
}

/// Loads a file with the overrides from the environment and `flags`. Returns it along with all effective settings.
pub(crate) fn explain(
    path: &Path,
    flags: &[SettingOverride],
) -> Result<(ConfigFile, Vec<EffectiveSetting>), ConfigError> {
    explain_with(path, environment::variables(std::env::vars_os()), flags)
}

fn explain_with(
    path: &Path,
    variables: Vec<environment::Variable>,
    flags: &[SettingOverride],
) -> Result<(ConfigFile, Vec<EffectiveSetting>), ConfigError> {
    let tree = load_tree(path, variables, flags)?;
    let file = read_tree(&tree, path)?;
    let values = serde_json::to_value(&file).expect("settings have string keys and finite floats");
    let mut settings = Vec::new();
    walk(&tree, &mut Vec::new(), &values, &mut settings);
    Ok((file, settings))
}

fn walk(tree: &ConfigNode, keys: &mut Vec<String>, value: &Value, settings: &mut Vec<EffectiveSetting>) {
    match value {
        // Omit optional settings that are unset.
        Value::Null => {}
        Value::Object(table) => {
            for (key, value) in table {
                keys.push(key.clone());
                walk(tree, keys, value, settings);
                keys.pop();
            }
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            let origin = tree.origin_of(keys).map_or_else(|| "default".to_owned(), ToString::to_string);
            settings.push(EffectiveSetting { key: keys.join("."), value: value.to_string(), origin });
        }
    }
}

#[cfg(feature = "servers")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_reports_its_origin() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("node.toml");
        let text = "cluster = \"f5d7fa76679c51b060fe039db3ada04e\"\nnamenodes = [\"127.0.0.1:1\"]\n[datanode]\nrack = \"/r1\"\nvolumes = [\"v\"]\n";
        std::fs::write(&path, text).expect("written");
        let variable = |name: &str, value: &str| (name.into(), value.into());
        let variables = [variable("ASHLAR_DATANODE__HOST", "dn7"), variable("ASHLAR_NAMENODE__NODE", "3")];
        let variables = environment::variables(variables.into_iter());
        let flags = ["datanode.max_copies=2".parse::<SettingOverride>().expect("valid override")];
        let (_, settings) = explain_with(&path, variables, &flags).expect("the file is valid");
        let lookup = |key: &str| {
            let setting = settings.iter().find(|setting| setting.key == key);
            setting.map(|setting| (setting.value.as_str(), setting.origin.clone()))
        };
        assert_eq!(lookup("datanode.rack"), Some(("\"/r1\"", format!("{}:4:8", path.display()))));
        let host = "the environment variable ASHLAR_DATANODE__HOST".to_owned();
        assert_eq!(lookup("datanode.host"), Some(("\"dn7\"", host)));
        assert_eq!(lookup("datanode.max_copies"), Some(("2", "--set datanode.max_copies".to_owned())));
        assert_eq!(lookup("datanode.heartbeat"), Some(("\"1s\"", "default".to_owned())));
        assert_eq!(lookup("log.format"), Some(("\"auto\"", "default".to_owned())));
        assert!(lookup("namenode.node").is_none(), "settings of other roles must be omitted");
    }
}
