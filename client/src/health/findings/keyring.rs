//! Problems of encryption keys and of their master keys.

use std::collections::BTreeSet;
use std::time::Duration;

use proto::v1;

use super::{Assessment, Cause, HealthFinding, list};

impl Assessment {
    pub(super) fn check_keyrings(&self, findings: &mut Vec<HealthFinding>) {
        for (address, details) in &self.namenodes {
            findings.extend(
                unavailable_keys(address, &details.keyring).or_else(|| failing_service(address, &details.keyring)),
            );
            findings.extend(details.keyring.token_expires_in.map(|seconds| expiring_token(address, seconds)));
            findings.extend(details.keyring.changed_files.iter().map(|problem| changed_file(address, problem)));
        }
        let files: BTreeSet<_> =
            self.namenodes.values().flat_map(|details| &details.keyring.files_beside_state).collect();
        findings.extend(files.into_iter().map(|path| file_beside_state(path)));
        let leader = self.facts.leader_address().and_then(|leader| self.namenodes.get(&leader));
        findings.extend(leader.and_then(|leader| disabled_keys(&leader.keyring.disabled_keys)));
    }
}

fn unavailable_keys(address: &str, keyring: &v1::KeyringStatus) -> Option<HealthFinding> {
    if keyring.unavailable_keys.is_empty() {
        return None;
    }
    let keys = list(&keyring.unavailable_keys);
    let description = format!("namenode {address} lacks encryption keys ({keys}): {}", keyring.unavailable_reason);
    let remedy = "repair the key service or its token, or correct [namenode.encryption] and restart the namenode";
    if keyring.lacks_key_of_directory {
        let finding = HealthFinding::unavailable(Cause::UnavailableKey, description, remedy);
        return Some(
            finding.with_consequence("it leads, so the directories with these keys can be neither read nor written"),
        );
    }
    let finding = HealthFinding::degraded(Cause::UnavailableKey, description, remedy);
    Some(finding.with_consequence("it refuses to read or write content under these keys"))
}

fn failing_service(address: &str, keyring: &v1::KeyringStatus) -> Option<HealthFinding> {
    if keyring.service_problem.is_empty() {
        return None;
    }
    let description = format!("namenode {address}: {}", keyring.service_problem);
    let remedy = "start or unseal the key service, or correct [namenode.encryption]";
    let finding = HealthFinding::notice(Cause::KeyService, description, remedy);
    Some(finding.with_consequence("keys cannot be created or rotated, and a namenode that restarts lacks all of them"))
}

fn expiring_token(address: &str, seconds: u64) -> HealthFinding {
    let remaining = humantime::format_duration(Duration::from_secs(seconds));
    let description =
        format!("the token of namenode {address} for the key service expires in {remaining}, and is not renewed");
    HealthFinding::notice(
        Cause::KeyService,
        description,
        "write a new token into token_file, or let the namenode log in",
    )
    .with_consequence("the namenode then forgets all encryption keys")
}

fn changed_file(address: &str, problem: &str) -> HealthFinding {
    let description = format!("a master key of namenode {address} has changed since its start: {problem}");
    HealthFinding::notice(Cause::MasterKeyFile, description, "before the namenode restarts, restore the file, or move to a new master key with ashlar admin encryption rewrap --reload")
        .with_consequence("after a restart, the namenode lacks the keys that this master key wraps")
}

fn file_beside_state(path: &str) -> HealthFinding {
    let description = format!("the master key file {path} is on the same device as the state of its namenode");
    HealthFinding::notice(Cause::MasterKeyFile, description, "move it to another device, or use a key service")
        .with_consequence("this device alone reveals all encryption keys")
}

fn disabled_keys(names: &[String]) -> Option<HealthFinding> {
    if names.is_empty() {
        return None;
    }
    let description = format!("encryption keys are disabled: {}", list(names));
    let finding = HealthFinding::notice(Cause::DisabledKey, description, "enable each of them, or destroy it")
        .with_consequence("their content can be neither read nor written");
    Some(finding.with_command("ashlar admin encryption enable NAME"))
}
