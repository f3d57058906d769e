//! Every setting in the configuration files of a release is still accepted with the same value.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, binary};
use serde_json::Value;

use crate::archive::Archive;

type Settings = BTreeMap<String, Value>;

/// The role, key and possible values of each enumerated setting.
const CHOICES: [(&str, &str, &[&str]); 6] = [
    ("namenode", "client.read_from", &["leader", "any"]),
    ("namenode", "log.format", &["auto", "human", "json"]),
    ("namenode", "namenode.audit", &["off", "denied", "changes", "all"]),
    ("namenode", "namenode.durability", &["memory", "close", "always"]),
    ("namenode", "namenode.local_access", &["trusted", "checked", "keys"]),
    ("namenode", "namenode.placement", &["two-racks", "spread"]),
];

/// Returns the settings of a role in a release. Their paths lead into its unpacked archive at `root`.
fn released_settings(release: Release, role: &str, root: &Path) -> Result<Settings> {
    let text = std::fs::read_to_string(release.file("configuration").join(role).with_extension("toml"))?;
    let setting = |line: &str| {
        let (key, value) = line.split_once(" = ").context("expected key = value")?;
        Ok((key.to_owned(), serde_json::from_str(value)?))
    };
    text.replace("/srv/ashlar", root.to_str().context("path is not UTF-8")?).lines().map(setting).collect()
}

/// Writes the configuration file of a role.
fn write(settings: &Settings, role: &str, root: &Path) -> Result<PathBuf> {
    let file = root.join(format!("all-{role}.toml"));
    let mut text = String::new();
    let mut provider = String::new();
    for (key, value) in settings {
        let value = toml::Value::try_from(value)?;
        // `check-config` numbers the tables of this array, which a dotted key of TOML cannot express.
        match key.strip_prefix("namenode.oidc.0.") {
            Some(key) => provider += &format!("{key} = {value}\n"),
            None => text += &format!("{key} = {value}\n"),
        }
    }
    if !provider.is_empty() {
        text += &format!("[[namenode.oidc]]\n{provider}");
    }
    std::fs::write(&file, text)?;
    Ok(file)
}

/// Returns the effective settings of a file, with an optional `--set` override.
fn read(file: &Path, override_setting: Option<&str>) -> Result<Settings> {
    let mut command = Command::new(binary());
    command
        .args(["admin", "check-config", "--no-files", "--json"])
        .arg(file)
        .env_remove("ASHLAR_CONFIG")
        .env_remove("ASHLAR_CLUSTER");
    let output = command.args(override_setting.map(|setting| format!("--set={setting}"))).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let settings: Vec<Value> = serde_json::from_slice(&output.stdout)?;
    let setting = |setting: Value| Some((setting["key"].as_str()?.to_owned(), setting["value"].clone()));
    settings.into_iter().map(|line| setting(line).context("a setting has no key")).collect()
}

#[test]
fn settings_of_all_releases_are_read_with_the_same_values() -> Result<()> {
    Release::ALL.into_iter().try_for_each(|release| compare_settings(release).context(release.commit))
}

fn compare_settings(release: Release) -> Result<()> {
    let archive = Archive::new(release, 108).unpack(binary())?;
    let root = archive.root();
    for entry in std::fs::read_dir(release.file("configuration"))? {
        let path = entry?.path();
        let role = path.file_stem().and_then(|name| name.to_str()).context("path is not UTF-8")?;
        let settings = released_settings(release, role, &root)?;
        let actual = read(&write(&settings, role, &root)?, None)?;
        for (key, value) in &settings {
            // A renamed setting is accepted under its old key, but listed only under the new one.
            ensure!(
                actual.get(key).is_none_or(|actual| actual == value),
                "{role}: {key} was {value} and is {}",
                actual[key]
            );
        }
    }
    Ok(())
}

#[test]
fn choices_of_all_releases_are_accepted() -> Result<()> {
    let archive = Archive::new(Release::V0_2, 109).unpack(binary())?;
    let root = archive.root();
    for (role, key, values) in CHOICES {
        let file = write(&released_settings(Release::V0_2, role, &root)?, role, &root)?;
        for value in values {
            let actual = read(&file, Some(&format!("{key}={value}")))?;
            ensure!(actual.get(key).is_none_or(|actual| actual == value), "{key}: {value} is read as {}", actual[key]);
        }
    }
    Ok(())
}
