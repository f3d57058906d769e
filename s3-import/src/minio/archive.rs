//! The archives of `mc admin cluster iam export` and `mc admin cluster bucket export`.

use std::collections::BTreeMap;
use std::io::{Cursor, Read as _};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use zip::ZipArchive;

use crate::report::ImportError;

/// The maximum size of an archive, and of all files that are read from it, in bytes.
pub const MAX_ARCHIVE: u64 = 256 << 20;

/// The files in `iam-assets/`, each an object by name.
pub(super) struct IamExport {
    pub(super) users: BTreeMap<String, IamUser>,
    pub(super) groups: BTreeMap<String, IamGroup>,
    pub(super) policies: BTreeMap<String, Value>,
    pub(super) user_policies: BTreeMap<String, PolicyMapping>,
    pub(super) group_policies: BTreeMap<String, PolicyMapping>,
    /// The policies of users that sign in through LDAP or OpenID Connect.
    pub(super) external_policies: BTreeMap<String, PolicyMapping>,
    pub(super) service_accounts: BTreeMap<String, ServiceAccount>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct IamUser {
    pub(super) secret_key: String,
    pub(super) status: String,
}

#[derive(Deserialize)]
pub(super) struct IamGroup {
    pub(super) status: String,
    pub(super) members: Option<Vec<String>>,
}

#[derive(Deserialize)]
pub(super) struct PolicyMapping {
    /// Names, separated by commas.
    pub(super) policy: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ServiceAccount {
    pub(super) parent: String,
    pub(super) secret_key: String,
    pub(super) status: String,
    pub(super) session_policy: Option<Value>,
    /// A time in 1970 or before means never.
    pub(super) expiration: Option<String>,
}

struct ExportArchive<'a> {
    zip: ZipArchive<Cursor<&'a [u8]>>,
    /// The number of bytes that may still be unpacked.
    budget: u64,
}

impl<'a> ExportArchive<'a> {
    fn open(bytes: &'a [u8]) -> Result<Self, ImportError> {
        let zip = ZipArchive::new(Cursor::new(bytes))
            .map_err(|error| ImportError::Input(format!("it is not a ZIP archive: {error}")))?;
        Ok(Self { zip, budget: MAX_ARCHIVE })
    }

    /// Returns the files whose paths end in this name. An archive that was packed again may have another top directory.
    fn find(&self, suffix: &str) -> Vec<String> {
        let is_wanted =
            |path: &String| format!("/{path}").ends_with(&format!("/{suffix}")) && !path.starts_with("__MACOSX/");
        self.zip.file_names().filter_map(|name| Some(name.ok()?.into_owned())).filter(is_wanted).collect()
    }

    fn read<T: DeserializeOwned>(&mut self, path: &str) -> Result<T, ImportError> {
        let invalid = |problem: String| ImportError::Input(format!("{path}: {problem}"));
        let mut bytes = Vec::new();
        let file = self.zip.by_name(path).map_err(|error| invalid(error.to_string()))?;
        let length = file.take(self.budget + 1).read_to_end(&mut bytes).map_err(|error| invalid(error.to_string()))?;
        self.budget = self
            .budget
            .checked_sub(length as u64)
            .ok_or_else(|| invalid("the archive has more than 256 MiB".to_owned()))?;
        let text = types::text::decode(&bytes).map_err(|error| invalid(error.to_string()))?;
        // The message of the parser could quote a secret.
        serde_json::from_str(&text).map_err(|error| {
            invalid(format!("not as MinIO writes it, at line {} column {}", error.line(), error.column()))
        })
    }

    /// Reads a file of accounts. A missing one could have held a `Deny`.
    fn read_assets<T: DeserializeOwned>(&mut self, name: &str) -> Result<BTreeMap<String, T>, ImportError> {
        match &self.find(&format!("iam-assets/{name}"))[..] {
            [path] => Ok(self.read::<Option<_>>(path)?.unwrap_or_default()),
            _ => Err(ImportError::Input(format!(
                "it does not have one iam-assets/{name}; use the result of `mc admin cluster iam export`"
            ))),
        }
    }
}

impl IamExport {
    pub(super) fn read(bytes: &[u8]) -> Result<Self, ImportError> {
        let mut archive = ExportArchive::open(bytes)?;
        let has_external = !archive.find("iam-assets/stsuser_mappings.json").is_empty();
        Ok(Self {
            users: archive.read_assets("users.json")?,
            groups: archive.read_assets("groups.json")?,
            policies: archive.read_assets("policies.json")?,
            user_policies: archive.read_assets("user_mappings.json")?,
            group_policies: archive.read_assets("group_mappings.json")?,
            external_policies: if has_external {
                archive.read_assets("stsuser_mappings.json")?
            } else {
                BTreeMap::new()
            },
            service_accounts: archive.read_assets("svcaccts.json")?,
        })
    }
}

/// Returns the quotas in an export of bucket settings, in bytes.
pub fn read_quotas(bytes: &[u8]) -> Result<BTreeMap<String, u64>, ImportError> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct BucketQuota {
        quota: u64,
        size: u64,
    }
    let mut archive = ExportArchive::open(bytes)?;
    let paths = archive.find("quota.json");
    if paths.is_empty() && !archive.zip.is_empty() {
        return Err(ImportError::Input(
            "it has no quota.json; use the result of `mc admin cluster bucket export`".to_owned(),
        ));
    }
    let mut quotas = BTreeMap::new();
    for path in paths {
        let BucketQuota { quota, size } = archive.read(&path)?;
        if let (Some(bucket), limit @ 1..) = (path.rsplit('/').nth(1), if size > 0 { size } else { quota }) {
            quotas.insert(bucket.to_owned(), limit);
        }
    }
    Ok(quotas)
}
