//! Carries users, groups and revocations from one cluster to another.

use std::collections::HashSet;

use proto::v1;
use proto::v1::find_users::Kind;
use types::Code;

use super::accounts::BATCH;
use crate::admin::Admin;
use crate::client::Client;
use crate::model::account::{Account, Group};
use crate::model::error::{Error, Fault};
use crate::model::s3_rights::NamedPolicy;

/// The accounts of a cluster, with what another needs to merge them with its own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccountExport {
    /// The users.
    pub users: Vec<Account>,
    /// The groups.
    pub groups: Vec<Group>,
    /// The revocations of subjects and the removals of accounts, in a form that only namenodes read.
    pub revocations: Vec<Vec<u8>>,
    /// The named policies.
    pub policies: Vec<NamedPolicy>,
}

impl AccountExport {
    /// Leaves out what `other` has in the same state.
    fn without(mut self, other: &Self) -> Self {
        let users: HashSet<_> = other.users.iter().map(user_state).collect();
        self.users.retain(|user| !users.contains(&user_state(user)));
        let group_state = |group: &Group| prost::Message::encode_to_vec(&group.to_wire());
        let groups: HashSet<_> = other.groups.iter().map(group_state).collect();
        self.groups.retain(|group| !groups.contains(&group_state(group)));
        let policies: HashSet<_> = other.policies.iter().map(|policy| (&policy.name, policy.changed)).collect();
        self.policies.retain(|policy| !policies.contains(&(&policy.name, policy.changed)));
        let revocations: HashSet<_> = other.revocations.iter().collect();
        self.revocations.retain(|revocation| !revocations.contains(revocation));
        self
    }
}

/// Returns the parts of a user that are equal in two clusters once both have the same changes.
fn user_state(account: &Account) -> Vec<u8> {
    prost::Message::encode_to_vec(&v1::User { created: 0, not_before: 0, ..account.to_wire() })
}

impl Client {
    /// Returns all accounts with their history. Requires the superuser and cluster level 5.
    pub async fn export_accounts(&self) -> Result<AccountExport, Error> {
        let failure = |fault| Error::new("export", "the accounts", fault);
        self.require_lifecycle().await.map_err(failure)?;
        let (groups, users) = (self.list_groups(true).await?, self.list_accounts(true).await?);
        // After the accounts, so that they include every policy that these refer to.
        let policies = self.named_policies().await?;
        // Last, so that they include the removal of any account that was listed.
        let mut revocations: Vec<Vec<u8>> = Vec::new();
        loop {
            let after = revocations.last().cloned().unwrap_or_default();
            let page = self.find_users(Kind::RevocationsAfter(after), false).await.map_err(failure)?.revocations;
            if page.is_empty() {
                return Ok(AccountExport { users, groups, revocations, policies });
            }
            revocations.extend(page);
        }
    }

    /// Merges the accounts of another cluster with those of this one, and returns the conflicts. Requires the superuser and cluster
    /// level 5.
    ///
    /// Of each part of an account, the later change wins. Users that the other cluster has removed are removed with their keys.
    pub async fn merge_accounts(&self, admin: &Admin, export: AccountExport) -> Result<Vec<String>, Error> {
        let changes = export.without(&self.export_accounts().await?);
        let mut conflicts = admin.send_accounts(&changes).await?;
        // An account may need the name that a later one gives up.
        while !conflicts.is_empty() {
            let remaining = admin.send_accounts(&changes).await?;
            if remaining.len() >= conflicts.len() {
                break;
            }
            conflicts = remaining;
        }
        Ok(conflicts)
    }
}

impl Admin {
    /// Adds the users and groups of another cluster, with their ids, sources and subjects. Requires the superuser.
    ///
    /// Accounts that exist with the same id are at most disabled. Returns a description of each account that was skipped
    /// because its name, its id or one of its subjects is taken.
    ///
    /// # Errors
    ///
    /// - [`Code::NotSupported`] for accounts with policies, or that are limited to S3. [`Client::merge_accounts`] carries these.
    pub async fn import_accounts(&self, users: &[Account], groups: &[Group]) -> Result<Vec<String>, Error> {
        // An older namenode would ignore the restrictions.
        if users.iter().any(|user| user.is_s3_only() || !user.policies().is_empty())
            || groups.iter().any(|group| !group.policies().is_empty())
        {
            let fault = Fault::refused(Code::NotSupported, "accounts with policies must be merged together with these");
            return Err(Error::new("import", "users and groups", fault));
        }
        let mut accounts = AccountExport { users: users.to_vec(), groups: groups.to_vec(), ..AccountExport::default() };
        accounts.users.iter_mut().for_each(|user| user.rights = None);
        accounts.groups.iter_mut().for_each(|group| group.rights = None);
        self.send_accounts(&accounts).await
    }

    async fn send_accounts(&self, accounts: &AccountExport) -> Result<Vec<String>, Error> {
        let AccountExport { users, groups, revocations, policies } = accounts;
        let empty = || v1::ImportAccountsRequest { by: self.operator().to_owned(), ..Default::default() };
        let mut requests = Vec::new();
        for revocations in revocations.chunks(BATCH) {
            requests.push(v1::ImportAccountsRequest { revocations: revocations.to_vec(), ..empty() });
        }
        // A policy takes up to 20 KiB of a request, and a group 9 KiB.
        for policies in policies.chunks(BATCH / 8) {
            requests.push(v1::ImportAccountsRequest {
                policies: policies.iter().map(NamedPolicy::to_wire).collect(),
                ..empty()
            });
        }
        for groups in groups.chunks(BATCH / 4) {
            requests.push(v1::ImportAccountsRequest { groups: groups.iter().map(Group::to_wire).collect(), ..empty() });
        }
        // A user with all its groups, subjects, names and policies takes up to 23 KiB.
        for users in users.chunks(BATCH / 8) {
            requests.push(v1::ImportAccountsRequest { users: users.iter().map(Account::to_wire).collect(), ..empty() });
        }
        let route = self.sign_on_route();
        let mut conflicts = Vec::new();
        for request in &requests {
            let reply = route.call(|mut service| async move { service.import_accounts(request.clone()).await }).await;
            conflicts.extend(reply.map_err(|fault| Error::new("import", "users and groups", fault))?.conflicts);
        }
        Ok(conflicts)
    }
}
