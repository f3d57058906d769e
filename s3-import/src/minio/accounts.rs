//! Turns the accounts of MinIO into a file for `admin apply`, with its policies and secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::SystemTime;

use serde::Serialize;
use serde_json::{Value, json};
use types::{ClusterLevel, names};

use super::archive::{IamExport, PolicyMapping, ServiceAccount};
use super::policy::translate_for_account;
use crate::report::{Finding, FindingKind, ImportError};

/// The user, and the policy, of the service accounts of MinIO's root. They must not become superusers.
const ROOT_STAND_IN: &str = "minio-root";

/// The files that declare the accounts of an export.
#[derive(Default)]
pub struct AccountFiles {
    /// The content of each file, by its relative path. Those in `secrets/` must be private.
    pub files: BTreeMap<String, String>,
    pub findings: Vec<Finding>,
    declaration: DeclarationFile,
    has_root_stand_in: bool,
}

impl fmt::Debug for AccountFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccountFiles").field("findings", &self.findings).finish_non_exhaustive()
    }
}

#[derive(Default, Serialize)]
struct DeclarationFile {
    version: u32,
    policies: BTreeMap<String, PolicyEntry>,
    groups: BTreeMap<String, GroupEntry>,
    users: BTreeMap<String, UserEntry>,
    keys: BTreeMap<String, KeyEntry>,
}

#[derive(Serialize)]
struct PolicyEntry {
    file: String,
}

#[derive(Serialize)]
struct GroupEntry {
    policies: Vec<String>,
}

#[derive(Serialize)]
struct UserEntry {
    s3_only: bool,
    disabled: bool,
    groups: Vec<String>,
    policies: Vec<String>,
}

/// Every field is stated, so that a later export also removes what MinIO has removed.
#[derive(Serialize)]
struct KeyEntry {
    user: String,
    secret_file: String,
    policy_file: String,
    expires: String,
    disabled: bool,
}

impl AccountFiles {
    /// The path of the file for `admin apply`.
    pub const DECLARATION: &str = "accounts.toml";

    /// Translates the result of `mc admin cluster iam export`. That does not name the root user, so the caller must.
    pub fn translate(archive: &[u8], root_user: Option<&str>) -> Result<Self, ImportError> {
        let export = IamExport::read(archive)?;
        let mut files =
            Self { declaration: DeclarationFile { version: 1, ..DeclarationFile::default() }, ..Self::default() };
        files.add_policies(&export)?;
        files.add_groups(&export)?;
        files.add_users(&export);
        for (id, account) in &export.service_accounts {
            files.add_service_account(id, account, root_user.filter(|root| !export.users.contains_key(*root)))?;
        }
        for name in export
            .external_policies
            .keys()
            .chain(export.user_policies.keys().filter(|name| !export.users.contains_key(*name)))
        {
            files.omit(
                format!("user {name}"),
                "it belongs to a directory or a provider; attach its policies with `ashlar admin user set`",
            );
        }
        let text = toml::to_string(&files.declaration).expect("the declaration has only strings, flags and lists");
        files.files.insert(Self::DECLARATION.to_owned(), text);
        Ok(files)
    }

    pub fn users(&self) -> impl Iterator<Item = &str> {
        self.declaration.users.keys().map(String::as_str)
    }

    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.declaration.groups.keys().map(String::as_str)
    }

    pub fn policies(&self) -> impl Iterator<Item = &str> {
        self.declaration.policies.keys().map(String::as_str)
    }

    pub fn keys(&self) -> impl Iterator<Item = &str> {
        self.declaration.keys.keys().map(String::as_str)
    }

    fn omit(&mut self, subject: String, reason: impl Into<String>) {
        self.findings.push(Finding::new(FindingKind::Omitted, subject, reason));
    }

    /// Adds a file whose name is safe on every file system, and returns its path.
    fn add_file(&mut self, directory: &str, name: &str, extension: &str, content: String) -> String {
        let safe = |character: char| {
            if character.is_ascii_alphanumeric() || "_-@".contains(character) { character } else { '_' }
        };
        let stem: String = name.chars().map(safe).collect();
        // The number tells apart the names that differ only in case or in replaced characters.
        let path = format!("{directory}/{}-{stem}.{extension}", self.files.len() + 1);
        self.files.insert(path.clone(), content);
        path
    }

    fn add_policy(&mut self, name: &str, policy: &Value, is_attached: bool) -> Result<(), ImportError> {
        let translation = translate_for_account(policy);
        // Every MinIO has policies for its console, which matter only if someone has them.
        let kind = if is_attached { FindingKind::Omitted } else { FindingKind::Note };
        self.findings
            .extend(translation.omitted.into_iter().map(|reason| Finding::new(kind, format!("policy {name}"), reason)));
        let name = local_name(name, names::check_policy);
        let file = self.add_file("policies", &name, "json", translation.document.unwrap_or_default());
        insert_new(&mut self.declaration.policies, "policy", name, PolicyEntry { file })
    }

    fn add_policies(&mut self, export: &IamExport) -> Result<(), ImportError> {
        let attached: BTreeSet<_> =
            export.user_policies.values().chain(export.group_policies.values()).flat_map(mapped_names).collect();
        export
            .policies
            .iter()
            .try_for_each(|(name, policy)| self.add_policy(name, policy, attached.contains(name.as_str())))
    }

    fn add_groups(&mut self, export: &IamExport) -> Result<(), ImportError> {
        for (name, group) in &export.groups {
            // MinIO ignores the policies of a disabled group.
            let mapping = export.group_policies.get(name).filter(|_| group.status == "enabled");
            let entry = GroupEntry { policies: attached_policies(export, mapping) };
            insert_new(&mut self.declaration.groups, "group", local_name(name, names::check_group), entry)?;
        }
        for name in export.group_policies.keys().filter(|name| !export.groups.contains_key(*name)) {
            self.omit(
                format!("group {name}"),
                "it belongs to a directory; attach its policies with `ashlar admin group set`",
            );
        }
        Ok(())
    }

    fn add_users(&mut self, export: &IamExport) {
        let mut groups: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for (name, group) in &export.groups {
            group
                .members
                .iter()
                .flatten()
                .for_each(|member| groups.entry(member).or_default().push(local_name(name, names::check_group)));
        }
        for (name, user) in &export.users {
            // Another name would change the meaning of `${aws:username}`.
            if let Err(rule) = names::check_user(name, ClusterLevel::HIGHEST).and(if name == "root" {
                Err("that is the superuser here")
            } else {
                Ok(())
            }) {
                self.omit(format!("user {name}"), format!("its name is not possible: {rule}"));
                continue;
            }
            let entry = UserEntry {
                s3_only: true,
                disabled: user.status != "enabled",
                groups: groups.remove(name.as_str()).unwrap_or_default(),
                policies: attached_policies(export, export.user_policies.get(name)),
            };
            self.declaration.users.insert(name.clone(), entry);
            self.add_key(name, name, &user.secret_key);
        }
    }

    /// Adds a key without restrictions, and returns it.
    fn add_key(&mut self, id: &str, user: &str, secret: &str) -> Option<&mut KeyEntry> {
        let has_valid_secret =
            (1..=512).contains(&secret.len()) && !secret.ends_with(['\n', '\r']) && !secret.starts_with('\u{feff}');
        let is_free = !self.declaration.keys.contains_key(id);
        if let Err(rule) = names::check_access_key(id, ClusterLevel::HIGHEST).and(if has_valid_secret && is_free {
            Ok(())
        } else {
            Err("its id or its secret is not usable")
        }) {
            self.omit(format!("key {id}"), format!("{rule}; create another with `ashlar admin key create`"));
            return None;
        }
        let secret_file = self.add_file("secrets", id, "txt", format!("{secret}\n"));
        let entry = KeyEntry {
            user: user.to_owned(),
            secret_file,
            policy_file: "none".to_owned(),
            expires: "none".to_owned(),
            disabled: false,
        };
        Some(self.declaration.keys.entry(id.to_owned()).or_insert(entry))
    }

    fn add_service_account(
        &mut self,
        id: &str,
        account: &ServiceAccount,
        root_user: Option<&str>,
    ) -> Result<(), ImportError> {
        let user = if root_user == Some(&account.parent) {
            self.add_root_stand_in()?;
            ROOT_STAND_IN
        } else if self.declaration.users.contains_key(&account.parent)
            && !(self.has_root_stand_in && account.parent == ROOT_STAND_IN)
        {
            &account.parent
        } else {
            self.omit(
                format!("key {id}"),
                format!("its user {} is not imported; if that is MinIO's root, pass --root-user", account.parent),
            );
            return Ok(());
        };
        let expires = match account.expiration.as_deref().map(|text| (text, humantime::parse_rfc3339(text))) {
            Some((_, Ok(time))) if time > SystemTime::UNIX_EPOCH => humantime::format_rfc3339_seconds(time).to_string(),
            Some((text, Err(_))) if !text.starts_with("0001-") => {
                self.omit(format!("key {id}"), "its expiry is not a time in UTC");
                return Ok(());
            }
            Some(_) | None => "none".to_owned(),
        };
        // MinIO writes a policy without a version and statements for a key that has the rights of its user.
        let is_own = |policy: &&Value| {
            policy.get("Version").is_some_and(|version| version != "")
                || policy.get("Statement").is_some_and(|list| !list.is_null() && *list != json!([]))
        };
        let policy_file = account.session_policy.as_ref().filter(is_own).map(|policy| {
            let translation = translate_for_account(policy);
            translation.omitted.into_iter().for_each(|reason| self.omit(format!("policy of key {id}"), reason));
            self.add_file(
                "policies",
                &id.chars().take(names::MAX_LABEL).collect::<String>(),
                "json",
                translation.document.unwrap_or_default(),
            )
        });
        if let Some(key) = self.add_key(id, user, &account.secret_key) {
            (key.expires, key.disabled) = (expires, !matches!(account.status.as_str(), "on" | "enabled"));
            key.policy_file = policy_file.unwrap_or_else(|| "none".to_owned());
        }
        Ok(())
    }

    fn add_root_stand_in(&mut self) -> Result<(), ImportError> {
        if std::mem::replace(&mut self.has_root_stand_in, true) {
            return Ok(());
        }
        let user =
            UserEntry { s3_only: true, disabled: false, groups: Vec::new(), policies: vec![ROOT_STAND_IN.to_owned()] };
        insert_new(&mut self.declaration.users, "user", ROOT_STAND_IN.to_owned(), user)?;
        self.add_policy(
            ROOT_STAND_IN,
            &json!({"Statement": {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}}),
            true,
        )
    }
}

fn mapped_names(mapping: &PolicyMapping) -> impl Iterator<Item = &str> {
    mapping.policy.split(',').map(str::trim).filter(|name| !name.is_empty())
}

/// Returns the policies of a mapping. MinIO ignores those that do not exist.
fn attached_policies(export: &IamExport, mapping: Option<&PolicyMapping>) -> Vec<String> {
    let names = mapping.into_iter().flat_map(mapped_names).filter(|name| export.policies.contains_key(*name));
    names.map(|name| local_name(name, names::check_policy)).collect()
}

/// Returns the name of a group or a policy, or a similar one if that is invalid here. Neither appears in requests.
fn local_name(name: &str, check: fn(&str) -> Result<(), &'static str>) -> String {
    let safe = |character: char| if character.is_ascii_alphanumeric() { character } else { '-' };
    if check(name).is_ok() {
        name.to_owned()
    } else {
        "minio-".chars().chain(name.chars().map(safe)).take(names::MAX_LABEL).collect()
    }
}

/// Fails if two names of MinIO have become one, which would mix their rights.
fn insert_new<T>(entries: &mut BTreeMap<String, T>, kind: &str, name: String, entry: T) -> Result<(), ImportError> {
    match entries.insert(name.clone(), entry) {
        None => Ok(()),
        Some(_) => Err(ImportError::Input(format!("more than one {kind} would be named {name}; rename one in MinIO"))),
    }
}
