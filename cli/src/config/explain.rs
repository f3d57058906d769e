//! Lists the effective settings of a node, each with its origin.

use std::path::Path;

use config_tree::ConfigValue;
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
    walk(Some(&tree), &mut Vec::new(), &values, &mut settings);
    Ok((file, settings))
}

/// Returns a value without the secrets that were put into it by mistake.
fn conceal(value: &Value) -> Value {
    match value {
        Value::String(text) => types::secret::conceal(text).into(),
        Value::Array(items) => items.iter().map(conceal).collect(),
        _ => value.clone(),
    }
}

/// Lists the settings in `value`. `node` is its counterpart in the file, unless it is a default.
fn walk(node: Option<&ConfigNode>, keys: &mut Vec<String>, value: &Value, settings: &mut Vec<EffectiveSetting>) {
    let children: Vec<(String, &Value)> = match value {
        // Omit optional settings that are unset.
        Value::Null => return,
        Value::Object(table) => table.iter().map(|(key, value)| (key.clone(), value)).collect(),
        // Providers are too long for one line each. Other arrays are single values in the released output.
        Value::Array(providers) if *keys == ["namenode", "oidc"] => {
            providers.iter().enumerate().map(|(index, provider)| (index.to_string(), provider)).collect()
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            let origin = node.map_or_else(|| "default".to_owned(), |node| node.origin.to_string());
            return settings.push(EffectiveSetting { key: keys.join("."), value: conceal(value).to_string(), origin });
        }
    };
    for (index, (key, value)) in children.into_iter().enumerate() {
        let child = node.and_then(|node| match &node.value {
            ConfigValue::Table(table) => table.get(&key),
            ConfigValue::Array(items) => items.get(index),
            _ => None,
        });
        keys.push(key);
        walk(child, keys, value, settings);
        keys.pop();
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

    #[test]
    fn each_setting_of_a_provider_is_listed() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let path = dir.path().join("node.toml");
        std::fs::write(&path, "[[namenode.oidc]]\nname = \"corp\"\nissuer = \"https://a\"\n").expect("written");
        let (_, settings) = explain_with(&path, Vec::new(), &[]).expect("the file is valid");
        let origin =
            |key: &str| settings.iter().find(|setting| setting.key == key).map(|setting| setting.origin.clone());
        assert_eq!(origin("namenode.oidc.0.issuer"), Some(format!("{}:3:10", path.display())));
        assert_eq!(origin("namenode.oidc.0.create_users"), Some("default".to_owned()));
    }
}
