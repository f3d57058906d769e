//! The variables of `ashlar server`. Each has the name that MinIO uses as a fallback.

use std::collections::BTreeMap;
use std::path::Path;

use crate::base::exit::CliError;
use crate::base::text_file;
use crate::provision::{BucketSpec, Declaration, KeySpec, ROOT, Secret};

const KEY: &[&str] = &["ASHLAR_ROOT_KEY", "MINIO_ROOT_USER", "MINIO_ACCESS_KEY"];
const SECRET: &[&str] = &["ASHLAR_ROOT_SECRET", "MINIO_ROOT_PASSWORD", "MINIO_SECRET_KEY"];
const BUCKETS: &[&str] = &["ASHLAR_BUCKETS", "MINIO_DEFAULT_BUCKETS"];
const REGION: &[&str] = &["ASHLAR_S3__REGION", "MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME"];
const DOMAINS: &[&str] = &["MINIO_DOMAIN"];
/// The shortest secret of the root key, as in MinIO.
const MIN_SECRET: usize = 8;

const READ_ACTIONS: &[&str] = &["s3:GetBucketLocation", "s3:ListBucket", "s3:GetObject"];
const WRITE_ACTIONS: &[&str] = &[
    "s3:GetBucketLocation",
    "s3:ListBucketMultipartUploads",
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
];

/// What the variables ask for.
#[derive(Debug)]
pub(super) struct ServerEnvironment {
    pub(super) root_key: String,
    /// The root key and the buckets.
    pub(super) declaration: Declaration,
    pub(super) region: Option<String>,
    pub(super) domains: Vec<String>,
    /// The names of MinIO's variables that have no effect.
    pub(super) unused: Vec<String>,
}

impl ServerEnvironment {
    pub(super) fn parse(variables: &BTreeMap<String, String>) -> Result<Self, CliError> {
        let find = |names| find(variables, names).map_err(CliError::Usage);
        let (Some(root_key), Some(secret)) = (find(KEY)?, find(SECRET)?) else {
            return Err(CliError::Usage(
                "set ASHLAR_ROOT_KEY and ASHLAR_ROOT_SECRET, or MINIO_ROOT_USER and MINIO_ROOT_PASSWORD; there is no default".to_owned(),
            ));
        };
        let secret = text_file::secret(&secret).filter(|secret| secret.len() >= MIN_SECRET);
        let secret =
            secret.ok_or_else(|| CliError::Usage(format!("the root secret must have {MIN_SECRET} to 512 bytes")))?;
        let mut declaration = Declaration::default();
        let key = KeySpec { user: ROOT.to_owned(), secret: Some(Secret(secret)), ..KeySpec::default() };
        declaration.keys.insert(root_key.clone(), key);
        for entry in items(&find(BUCKETS)?.unwrap_or_default()) {
            let (name, access) = entry.split_once(':').map_or((entry, None), |(name, access)| (name, Some(access)));
            let policy = access.map(|access| anonymous_policy(name, access)).transpose()?;
            declaration.buckets.insert(name.to_owned(), BucketSpec { policy, ..BucketSpec::default() });
        }
        let known = [KEY, SECRET, BUCKETS, REGION, DOMAINS].concat();
        let is_unused = |name: &&String| name.starts_with("MINIO_") && !known.contains(&name.trim_end_matches("_FILE"));
        Ok(Self {
            root_key,
            declaration,
            region: find(REGION)?,
            domains: items(&find(DOMAINS)?.unwrap_or_default()).map(str::to_owned).collect(),
            unused: variables.keys().filter(is_unused).cloned().collect(),
        })
    }
}

/// Returns the first of these variables that is not empty. `NAME_FILE` names a file with the value.
fn find(variables: &BTreeMap<String, String>, names: &[&str]) -> Result<Option<String>, String> {
    let value = |name: &str| variables.get(name).filter(|value| !value.is_empty());
    for name in names {
        if let Some(value) = value(name) {
            return Ok(Some(value.clone()));
        }
        if let Some(path) = value(&format!("{name}_FILE")) {
            let text = text_file::read(Path::new(path)).map_err(|problem| format!("{name}_FILE: {problem}"))?;
            return Ok(Some(text.trim_end_matches(['\n', '\r']).to_owned()));
        }
    }
    Ok(None)
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split([',', ';', ' ', '\n']).filter(|item| !item.is_empty())
}

/// Returns the policy that `mc anonymous set` gives a bucket for this kind of access.
fn anonymous_policy(bucket: &str, access: &str) -> Result<Option<String>, CliError> {
    let actions = match access {
        "none" | "private" => return Ok(None),
        "download" => READ_ACTIONS.to_vec(),
        "upload" => WRITE_ACTIONS.to_vec(),
        "public" => [READ_ACTIONS, &WRITE_ACTIONS[1..]].concat(),
        _ => {
            return Err(CliError::Usage(format!(
                "bucket {bucket}: the access {access:?} is not none, download, upload or public"
            )));
        }
    };
    let resources = [format!("arn:aws:s3:::{bucket}"), format!("arn:aws:s3:::{bucket}/*")];
    let statement =
        serde_json::json!({"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": actions, "Resource": resources});
    Ok(Some(serde_json::json!({"Version": "2012-10-17", "Statement": [statement]}).to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(variables: &[(&str, &str)]) -> Result<ServerEnvironment, CliError> {
        ServerEnvironment::parse(
            &variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        )
    }

    #[test]
    fn own_variables_take_precedence_and_there_is_no_default_secret() {
        let minio = [("MINIO_ROOT_USER", "minio"), ("MINIO_ROOT_PASSWORD", "minio123"), ("MINIO_BROWSER", "off")];
        let environment =
            parse(&[&minio[..], &[("ASHLAR_ROOT_KEY", "admin"), ("MINIO_DEFAULT_BUCKETS", "a, b:download")]].concat())
                .expect("valid");
        assert_eq!(
            (environment.root_key.as_str(), &environment.unused[..]),
            ("admin", &["MINIO_BROWSER".to_owned()][..])
        );
        let policies: Vec<_> = environment.declaration.buckets.values().map(|bucket| bucket.policy.is_some()).collect();
        assert_eq!(policies, [false, true]);
        for extra in
            [("ASHLAR_ROOT_SECRET", "short"), ("ASHLAR_BUCKETS", "a:open"), ("ASHLAR_ROOT_SECRET_FILE", "/missing")]
        {
            assert!(parse(&[&minio[..], &[extra]].concat()).is_err(), "{extra:?}");
        }
        assert!(parse(&minio[..1]).is_err());
    }
}
