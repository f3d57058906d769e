//! Reads a file for `admin apply`, with the documents and secrets that it refers to.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use client::Timestamp;
use client::objects::{DefaultRetention, RetentionMode, RetentionPeriod};
use config_tree::ConfigNode;
use s3_gateway::documents::{self, InvalidDocument};
use serde::Deserialize;
use types::ByteSize;

use super::declaration::{BucketSpec, Declaration, GroupSpec, KeySpec, Removable, Secret, UserSpec, VersioningSpec};
use crate::base::exit::CliError;
use crate::base::text_file;

/// The value that removes a setting.
const NONE: &str = "none";

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFile {
    version: u32,
    #[serde(default)]
    policies: BTreeMap<String, RawPolicy>,
    #[serde(default)]
    groups: BTreeMap<String, GroupSpec>,
    #[serde(default)]
    users: BTreeMap<String, UserSpec>,
    #[serde(default)]
    keys: BTreeMap<String, RawKey>,
    #[serde(default)]
    buckets: BTreeMap<String, RawBucket>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawPolicy {
    file: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawKey {
    user: String,
    secret_env: Option<String>,
    secret_file: Option<String>,
    policy_file: Option<String>,
    expires: Option<String>,
    disabled: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawBucket {
    owner: Option<String>,
    versioning: Option<VersioningSpec>,
    object_lock: Option<bool>,
    retention: Option<String>,
    quota: Option<String>,
    class: Option<String>,
    encryption_key: Option<String>,
    tags: Option<BTreeMap<String, String>>,
    policy_file: Option<String>,
    lifecycle_file: Option<String>,
    cors_file: Option<String>,
}

impl Declaration {
    /// Reads and validates a file. The error names the file, and the line or the key.
    pub(crate) fn load(path: &Path) -> Result<Self, CliError> {
        let text = text_file::read(path).map_err(CliError::Usage)?;
        let raw: RawFile = ConfigNode::parse(&text, path)
            .and_then(|node| node.read())
            .map_err(|problem| CliError::Usage(problem.to_string()))?;
        let reader = DocumentReader { directory: path.parent().unwrap_or(Path::new("")) };
        reader.declaration(raw).map_err(|problem| CliError::Usage(format!("{}: {problem}", path.display())))
    }
}

/// Reads the files that a declaration names, relative to its own.
struct DocumentReader<'a> {
    directory: &'a Path,
}

impl DocumentReader<'_> {
    fn declaration(&self, raw: RawFile) -> Result<Declaration, String> {
        if raw.version != 1 {
            return Err(format!("version: {} is not supported; write 1", raw.version));
        }
        let policy = |policy: RawPolicy| at("file", text_file::read_policy(&self.path(&policy.file)));
        Ok(Declaration {
            policies: section("policies", raw.policies, policy)?,
            groups: raw.groups,
            users: raw.users,
            buckets: section("buckets", raw.buckets, |bucket| self.bucket(bucket))?,
            keys: section("keys", raw.keys, |key| self.key(key))?,
        })
    }

    fn key(&self, raw: RawKey) -> Result<KeySpec, String> {
        // Neither value appears in a message, because people put the secret itself there.
        let text = match (raw.secret_env, raw.secret_file) {
            (Some(_), Some(_)) => return Err("secret_env: give either this or secret_file".to_owned()),
            (Some(name), None) => Some(std::env::var(name).map_err(|_| "secret_env: that variable is not set")?),
            (None, Some(file)) => {
                Some(text_file::read(&self.path(&file)).map_err(|_| "secret_file: cannot read that file as text")?)
            }
            (None, None) => None,
        };
        let secret = text.map(|text| text_file::secret(&text).map(Secret).ok_or("secret: it must have 1 to 512 bytes"));
        Ok(KeySpec {
            user: raw.user,
            secret: secret.transpose()?,
            policy: removable("policy_file", raw.policy_file, |file| text_file::read_policy(&self.path(file)))?,
            expires: removable("expires", raw.expires, parse_time)?,
            disabled: raw.disabled,
        })
    }

    fn bucket(&self, raw: RawBucket) -> Result<BucketSpec, String> {
        let size = |text: &str| text.parse().map(ByteSize::get).map_err(|error| error.to_string());
        let tags =
            raw.tags.map(|tags| at("tags", documents::encode_bucket_tags(tags).map_err(|error| error.to_string())));
        let lifecycle =
            removable("lifecycle_file", raw.lifecycle_file, |file| self.document(file, documents::parse_lifecycle))?;
        Ok(BucketSpec {
            owner: raw.owner,
            versioning: raw.versioning,
            object_lock: raw.object_lock,
            retention: removable("retention", raw.retention, parse_retention)?,
            quota: removable("quota", raw.quota, size)?,
            class: removable("class", raw.class, |name| Ok(name.to_ascii_uppercase()))?,
            encryption_key: removable("encryption_key", raw.encryption_key, |name| Ok(name.to_owned()))?,
            tags: tags.transpose()?,
            // The plan validates it, because its principals may be declared in the same file.
            policy: removable("policy_file", raw.policy_file, |file| text_file::read(&self.path(file)))?,
            lifecycle: lifecycle.map(Option::unwrap_or_default),
            cors: removable("cors_file", raw.cors_file, |file| self.document(file, documents::encode_cors))?,
        })
    }

    fn document<T>(&self, file: &str, parse: fn(&str) -> Result<T, InvalidDocument>) -> Result<T, String> {
        let path = self.path(file);
        parse(&text_file::read(&path)?).map_err(|error| format!("{}: {error}", path.display()))
    }

    fn path(&self, file: &str) -> PathBuf {
        types::text::resolve_file(self.directory, Path::new(file))
    }
}

/// Converts the entries of a table. A problem starts with the key of a field, and gets those of the table and the entry.
fn section<R, T>(
    table: &str,
    entries: BTreeMap<String, R>,
    convert: impl Fn(R) -> Result<T, String>,
) -> Result<BTreeMap<String, T>, String> {
    let convert = |(name, raw)| match convert(raw) {
        Ok(spec) => Ok((name, spec)),
        Err(problem) => Err(format!("{table}.{name}.{problem}")),
    };
    entries.into_iter().map(convert).collect()
}

fn at<T>(field: &str, result: Result<T, String>) -> Result<T, String> {
    result.map_err(|problem| format!("{field}: {problem}"))
}

fn removable<T>(
    field: &str,
    text: Option<String>,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Removable<T>, String> {
    at(field, text.map(|text| (text != NONE).then(|| parse(&text)).transpose()).transpose())
}

fn parse_time(text: &str) -> Result<Timestamp, String> {
    let time: jiff::Timestamp =
        text.parse().map_err(|_| "write a time such as \"2030-01-31T00:00:00Z\", or \"none\"")?;
    // Zero stands for no expiry.
    Ok(Timestamp::from_nanos(u64::try_from(time.as_nanosecond().max(1)).unwrap_or(u64::MAX)))
}

fn parse_retention(text: &str) -> Result<DefaultRetention, String> {
    let parse = || {
        let (mode, period) = text.split_once(' ')?;
        let mode = match mode {
            "governance" => RetentionMode::Governance,
            "compliance" => RetentionMode::Compliance,
            _ => return None,
        };
        let days = period.strip_suffix('d').and_then(|days| days.parse().ok()).map(RetentionPeriod::Days);
        let period = days.or_else(|| period.strip_suffix('y')?.parse().ok().map(RetentionPeriod::Years))?;
        period.is_valid().then_some(DefaultRetention { mode, period })
    };
    parse().ok_or_else(|| {
        "write a mode and a period of up to 100 years, such as \"governance 30d\" or \"compliance 7y\"".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "version = 1\n[policies.team]\nfile = \"team.json\"\n[keys.ann]\nuser = \"ann\"\nsecret_file = \"ann.secret\"\n\
        [buckets.docs]\nretention = \"compliance 7y\"\nquota = \"none\"\n";
    const POLICY: &str = "{\"Statement\": {\"Effect\": \"Allow\",\n\"Action\": \"s3:*\", \"Resource\": \"*\"}}\n";

    fn load(text: &str, save: impl Fn(&str) -> Vec<u8>) -> Result<Declaration, String> {
        let dir = tempfile::tempdir().expect("a directory");
        for (name, text) in [("site.toml", text), ("team.json", POLICY), ("ann.secret", "hunter22\n")] {
            std::fs::write(dir.path().join(name), save(text)).expect("written");
        }
        Declaration::load(&dir.path().join("site.toml")).map_err(|error| error.to_string())
    }

    #[test]
    fn files_are_read_as_editors_save_them() {
        fn windows(text: &str) -> String {
            format!("\u{feff}{}", text.replace('\n', "\r\n"))
        }
        let encodings: [fn(&str) -> Vec<u8>; 3] = [
            |text| text.into(),
            |text| windows(text).into(),
            |text| windows(text).encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];
        for save in encodings {
            let declaration = load(FILE, save).expect("valid");
            assert_eq!(declaration.keys["ann"].secret, Some(Secret("hunter22".to_owned())));
            let docs = &declaration.buckets["docs"];
            assert_eq!(
                (docs.quota, docs.retention.flatten().map(|default| default.period)),
                (Some(None), Some(RetentionPeriod::Years(7)))
            );
        }
    }

    #[test]
    fn problem_names_its_place_and_no_secret() {
        for (good, bad, place) in [
            ("quota", "qouta", "site.toml:9:"),
            ("version = 1", "version = 2", "version: 2"),
            ("version = 1", "", "version"),
            ("7y", "7 years", "buckets.docs.retention: "),
            ("team.json", "ann.secret", "policies.team.file: "),
            ("\"ann.secret\"", "\"hunter22\"", "keys.ann.secret_file: "),
            ("secret_file = \"ann.secret\"", "secret_env = \"hunter22\"", "keys.ann.secret_env: "),
            ("secret_file = \"ann.secret\"", "secret = \"hunter22\"", "site.toml:6:"),
            ("\"ann.secret\"", "hunter22", "site.toml:6:"),
        ] {
            let problem = load(&FILE.replace(good, bad), |text| text.into()).expect_err(bad);
            assert!(problem.contains(place) && !problem.contains("hunter22"), "{bad}: {problem}");
        }
    }
}
