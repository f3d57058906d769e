//! `ashlar admin user export` and `import`: copy users and groups between clusters as JSON lines.

use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io::Read;
use std::path::Path;

use client::{
    Account, AccountExport, AccountSource, Admin, Client, Group, NamedPolicy, S3Rights, Subject, Timestamp, User,
};
use serde::{Deserialize, Serialize};
use types::printable_json;

use crate::base::exit::{self, CliError};
use crate::base::output::{CommandOutput, count};

/// The size of the largest file that is imported, in bytes.
const MAX_FILE: u64 = 1 << 30;

/// One line of an export. Its keys are a stable interface.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
enum AccountLine {
    Group {
        name: String,
        gid: u32,
        source: SourceKind,
        provider: Option<String>,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        history: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        rights: Option<RightsJson>,
    },
    User {
        name: String,
        uid: u32,
        gid: u32,
        #[serde(default)]
        groups: Vec<u32>,
        #[serde(default)]
        disabled: bool,
        #[serde(default)]
        departed: bool,
        #[serde(default)]
        source: SourceKind,
        provider: Option<String>,
        #[serde(default)]
        subjects: Vec<SubjectJson>,
        #[serde(default, skip_serializing_if = "String::is_empty")]
        history: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        rights: Option<RightsJson>,
    },
    Revocation {
        history: String,
    },
    Policy {
        name: String,
        document: String,
        /// The time of the last change in nanoseconds, which only an export with its history has.
        #[serde(skip_serializing_if = "Option::is_none")]
        changed: Option<String>,
    },
}

/// The value of the JSON key `rights`. An older program refuses it, as it must.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RightsJson {
    #[serde(default)]
    policies: Vec<String>,
    #[serde(default)]
    s3_only: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    changed: Option<String>,
}

impl RightsJson {
    /// Without a history, rights that restrict nothing are left out, so that the line keeps its older form.
    fn new(rights: Option<S3Rights>, has_history: bool) -> Option<Self> {
        let rights = rights.filter(|rights| has_history || rights.s3_only || !rights.policies.is_empty())?;
        Some(Self {
            changed: encode_time(rights.changed, has_history),
            policies: rights.policies,
            s3_only: rights.s3_only,
        })
    }

    fn into_rights(self) -> Result<S3Rights, String> {
        let mut rights = S3Rights::new(self.policies, self.s3_only);
        rights.changed = decode_time(self.changed)?;
        Ok(rights)
    }
}

/// Times are strings, because `jq` would round such numbers.
fn encode_time(time: Timestamp, has_history: bool) -> Option<String> {
    has_history.then(|| time.nanos().to_string())
}

fn decode_time(text: Option<String>) -> Result<Timestamp, String> {
    let nanos = text.map_or(Ok(0), |text| text.parse());
    nanos.map(Timestamp::from_nanos).map_err(|error| format!("`changed` is damaged: {error}"))
}

/// The value of the JSON key `source`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(in crate::admin) enum SourceKind {
    #[default]
    Operator,
    Directory,
    Provider,
}

impl SourceKind {
    /// Returns the values of the keys `source` and `provider`.
    pub(in crate::admin) fn of(source: &AccountSource) -> (Self, Option<String>) {
        match source {
            AccountSource::Directory => (Self::Directory, None),
            AccountSource::Provider(name) => (Self::Provider, Some(name.clone())),
            _ => (Self::Operator, None),
        }
    }

    fn with_provider(self, provider: Option<String>) -> Result<AccountSource, String> {
        match (self, provider) {
            (Self::Operator, None) => Ok(AccountSource::Operator),
            (Self::Directory, None) => Ok(AccountSource::Directory),
            (Self::Provider, Some(name)) if !name.is_empty() => Ok(AccountSource::Provider(name)),
            _ => Err("`provider` must have a name if `source` is \"provider\", and be null otherwise".to_owned()),
        }
    }
}

/// A subject in JSON. Its keys are a stable interface.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubjectJson {
    provider: String,
    subject: String,
}

impl From<&Subject> for SubjectJson {
    fn from(subject: &Subject) -> Self {
        Self { provider: subject.provider.clone(), subject: subject.id.clone() }
    }
}

impl From<Group> for AccountLine {
    fn from(group: Group) -> Self {
        let (source, provider) = SourceKind::of(&group.source);
        let rights = RightsJson::new(group.rights, !group.history.is_empty());
        Self::Group { name: group.name, gid: group.gid, source, provider, history: hex::encode(group.history), rights }
    }
}

impl From<Account> for AccountLine {
    fn from(account: Account) -> Self {
        let Account {
            name,
            user: User { uid, gid, groups },
            disabled,
            departed,
            source,
            subjects,
            history,
            rights,
            ..
        } = account;
        let (source, provider) = SourceKind::of(&source);
        let subjects = subjects.iter().map(SubjectJson::from).collect();
        Self::User {
            name,
            uid,
            gid,
            groups,
            disabled,
            departed,
            source,
            provider,
            subjects,
            rights: RightsJson::new(rights, !history.is_empty()),
            history: hex::encode(history),
        }
    }
}

/// The content of an export.
#[derive(Debug, Default)]
struct ExportedAccounts {
    users: Vec<Account>,
    groups: Vec<Group>,
    revocations: Vec<Vec<u8>>,
    policies: Vec<NamedPolicy>,
}

impl ExportedAccounts {
    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let text = types::text::decode(bytes).map_err(|error| error.to_string())?;
        let mut accounts = Self::default();
        for (number, line) in (1u64..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
            accounts.add(line).map_err(|reason| format!("line {number}: {reason}"))?;
        }
        Ok(accounts)
    }

    fn add(&mut self, line: &str) -> Result<(), String> {
        let invalid = |error: serde_json::Error| match line.trim() {
            "{" | "[" => "expected each account on one line, as `user export` writes it; convert the file with `jq -c`"
                .to_owned(),
            _ => error.to_string().replace(" at line 1 column ", " at column "),
        };
        match serde_json::from_str(line).map_err(invalid)? {
            AccountLine::Revocation { history } => self.revocations.push(decode_history(&history)?),
            AccountLine::Group { name, gid, source, provider, history, rights } => {
                let mut group = Group::new(name, gid, source.with_provider(provider)?);
                group.history = decode_history(&history)?;
                group.rights = rights.map(RightsJson::into_rights).transpose()?;
                self.groups.push(group);
            }
            AccountLine::User {
                name,
                uid,
                gid,
                groups,
                disabled,
                departed,
                source,
                provider,
                subjects,
                history,
                rights,
            } => {
                let mut account = Account::new(name, User { uid, gid, groups }, source.with_provider(provider)?);
                account.disabled = disabled;
                account.departed = departed;
                account.history = decode_history(&history)?;
                let subject = |SubjectJson { provider, subject }| Subject { provider, id: subject };
                account.subjects = subjects.into_iter().map(subject).collect();
                account.rights = rights.map(RightsJson::into_rights).transpose()?;
                self.users.push(account);
            }
            AccountLine::Policy { name, document, changed } => {
                s3_gateway::documents::check_policy(&document).map_err(|error| error.to_string())?;
                let mut policy = NamedPolicy::new(name, document);
                policy.changed = decode_time(changed)?;
                self.policies.push(policy);
            }
        }
        Ok(())
    }
}

fn decode_history(text: &str) -> Result<Vec<u8>, String> {
    hex::decode(text).map_err(|error| format!("`history` is damaged: {error}"))
}

pub(super) async fn export(client: &Client, with_history: bool) -> Result<(), CliError> {
    let (groups, users, revocations, policies) = if with_history {
        let AccountExport { groups, users, revocations, policies, .. } = client.export_accounts().await?;
        (groups, users, revocations, policies)
    } else {
        (client.groups().await?, client.accounts().await?, Vec::new(), client.named_policies().await?)
    };
    if !with_history && groups.iter().any(|group| group.claim.is_some()) {
        exit::print_error("warning: some groups have a claim, which only an export with --history contains");
    }
    let policies = policies.into_iter().map(|NamedPolicy { name, document, changed, .. }| AccountLine::Policy {
        name,
        document,
        changed: encode_time(changed, with_history),
    });
    let accounts =
        policies.chain(groups.into_iter().map(AccountLine::from)).chain(users.into_iter().map(AccountLine::from));
    let mut out = CommandOutput::stdout();
    for line in
        accounts.chain(revocations.into_iter().map(|history| AccountLine::Revocation { history: hex::encode(history) }))
    {
        out.line(&*printable_json(&serde_json::to_string(&line).expect("a line has string keys")))?;
    }
    out.flush()
}

/// Imports a file, or the standard input for `-`. Nothing is imported unless all lines are valid.
pub(super) async fn import(client: &Client, admin: &Admin, path: &Path) -> Result<(), CliError> {
    let owned_path = path.to_owned();
    let bytes = tokio::task::spawn_blocking(move || read(&owned_path)).await.expect("reading does not panic")?;
    let invalid = |reason| CliError::Failed(format!("{}: {reason}; nothing was imported", path.display()));
    let ExportedAccounts { users, groups, revocations, policies } = ExportedAccounts::parse(&bytes).map_err(invalid)?;
    let mut histories = users.iter().map(|user| &user.history).chain(groups.iter().map(|group| &group.history));
    let has_rights = !policies.is_empty()
        || users.iter().any(|user| user.rights.is_some())
        || groups.iter().any(|group| group.rights.is_some());
    let conflicts = if revocations.is_empty() && histories.all(Vec::is_empty) && !has_rights {
        admin.import_accounts(&users, &groups).await?
    } else {
        let mut export = AccountExport::default();
        (export.users, export.groups, export.revocations) = (users.clone(), groups.clone(), revocations);
        export.policies.clone_from(&policies);
        client.merge_accounts(admin, export).await?
    };
    if has_rights {
        warn_of_other_policies(client, &policies, &groups).await?;
    }
    conflicts.iter().for_each(|conflict| exit::print_error(&format!("skipped {conflict}")));
    let stored: HashMap<_, _> =
        client.accounts().await?.into_iter().map(|account| (account.name.clone(), account)).collect();
    for exported in &users {
        if let Some(differences) = stored.get(&exported.name).and_then(|stored| differences(exported, stored)) {
            exit::print_error(&format!("warning: user {} {differences}", exported.name));
        }
    }
    let mut out = CommandOutput::stdout();
    let users = count(users.len() as u64, "user", "users");
    let groups = count(groups.len() as u64, "group", "groups");
    out.line(format!("read {users} and {groups}; skipped {}", conflicts.len()))?;
    out.flush()?;
    if conflicts.is_empty() { Ok(()) } else { Err(CliError::Reported) }
}

async fn warn_of_other_policies(client: &Client, policies: &[NamedPolicy], groups: &[Group]) -> Result<(), CliError> {
    let warn = |what: String| {
        exit::print_error(&format!(
            "warning: {what} in this cluster, unlike in the file; see ashlar admin s3-policy ls"
        ))
    };
    let documents: HashMap<_, _> = policies.iter().map(|policy| (&policy.name, &policy.document)).collect();
    for stored in client.named_policies().await? {
        if documents.get(&stored.name).is_some_and(|document| **document != stored.document) {
            warn(format!("policy {} has another document", stored.name));
        }
    }
    let attached: HashMap<_, _> = groups.iter().map(|group| ((&group.name, group.gid), group.policies())).collect();
    for stored in client.groups().await? {
        if attached.get(&(&stored.name, stored.gid)).is_some_and(|policies| *policies != stored.policies()) {
            warn(format!("group {} has other policies", stored.name));
        }
    }
    Ok(())
}

/// Describes how a user differs from its export after an import. Another uid is a conflict, which is reported already.
fn differences(exported: &Account, stored: &Account) -> Option<String> {
    let gids = |account: &Account| (account.user.gid, BTreeSet::from_iter(account.user.groups.iter().copied()));
    let subjects = |account: &Account| BTreeSet::from_iter(account.subjects.iter().map(Subject::to_string));
    let is_disabled = |account: &Account| account.disabled || account.departed;
    let differences = [
        (is_disabled(exported) && !is_disabled(stored), "is enabled"),
        (is_disabled(stored) && !is_disabled(exported), "is disabled"),
        (gids(exported) != gids(stored), "has other groups"),
        (subjects(exported) != subjects(stored), "has other subjects"),
        (exported.policies() != stored.policies(), "has other policies"),
        (exported.is_s3_only() && !stored.is_s3_only(), "is not limited to S3"),
    ];
    let found: Vec<_> = differences.into_iter().filter_map(|(differs, text)| differs.then_some(text)).collect();
    (exported.user.uid == stored.user.uid && !found.is_empty())
        .then(|| format!("{} in this cluster, unlike in the file; see ashlar admin user show", found.join(" and ")))
}

fn read(path: &Path) -> Result<Vec<u8>, CliError> {
    let failure = |error| CliError::local(path, &error);
    let input: Box<dyn Read> =
        if path == Path::new("-") { Box::new(std::io::stdin()) } else { Box::new(File::open(path).map_err(failure)?) };
    let mut bytes = Vec::new();
    if input.take(MAX_FILE + 1).read_to_end(&mut bytes).map_err(failure)? as u64 > MAX_FILE {
        return Err(CliError::Failed(format!("{}: larger than 1 GiB; import it in parts", path.display())));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    const GROUP: &str = r#"{"kind":"group","name":"staff","gid":3000,"source":"directory","provider":null}"#;
    const USER: &str = r#"{"kind":"user","name":"ann","uid":7,"gid":8,"groups":[9],"disabled":true,"departed":false,"source":"provider","provider":"corp","subjects":[{"provider":"corp","subject":"1"}]}"#;

    #[test]
    fn saved_file_is_read_and_written_unchanged() {
        let text = format!("\u{feff}{GROUP}\r\n\r\n{USER}\r\n");
        let ExportedAccounts { users, groups, .. } =
            ExportedAccounts::parse(text.as_bytes()).expect("the file is valid");
        let lines = groups.into_iter().map(AccountLine::from).chain(users.into_iter().map(AccountLine::from));
        assert_eq!(lines.map(|line| serde_json::to_string(&line).expect("JSON")).collect::<Vec<_>>(), [GROUP, USER]);
    }

    #[test]
    fn remaining_differences_are_named() {
        let user = |line: &str| ExportedAccounts::parse(line.as_bytes()).expect("the line is valid").users.remove(0);
        let changed = USER.replace("true", "false").replace("[9]", "[]");
        let text = differences(&user(USER), &user(&changed)).expect("they differ");
        assert!(text.starts_with("is enabled and has other groups in this cluster"), "{text}");
        assert_eq!(differences(&user(USER), &user(&USER.replace("[9]", "[9,9]"))), None);
        assert_eq!(differences(&user(USER), &user(&changed.replace(":7", ":70"))), None);
    }

    #[test]
    fn invalid_line_is_named() {
        let changes = [
            ("\"uid\":7", "\"uid\":-1"),
            ("disabled", "disabeld"),
            ("\"provider\":\"corp\",\"subjects", "\"subjects"),
            ("\"user\"", "\"role\""),
            ("}]}", ""),
        ];
        let lines = changes.map(|(from, to)| USER.replace(from, to));
        for line in lines.into_iter().chain([r#"{"kind":"revocation","history":"0x"}"#.to_owned(), "[".repeat(9999)]) {
            let error = ExportedAccounts::parse(format!("{GROUP}\n{line}").as_bytes()).expect_err(&line);
            assert!(error.starts_with("line 2: "), "{error}");
        }
    }
}
