//! Manages named policies, and attaches them to users and groups. All of it requires the superuser.

use proto::v1;
use proto::v1::change_account_request::{Order, Policies, RemovePolicy, UserRights};
use proto::v1::find_users::Kind;
use types::Code;

use crate::admin::Admin;
use crate::client::Client;
use crate::model::account::Account;
use crate::model::error::Error;
use crate::model::s3_rights::{EffectiveRights, NamedPolicy};

impl Client {
    /// Fails with [`Code::NotSupported`] below cluster level 5, which policies of users and keys need.
    pub async fn check_policy_support(&self) -> Result<(), Error> {
        self.require_lifecycle().await.map_err(|fault| Error::new("use", "policies", fault))
    }

    /// Returns all named policies, ordered by name. A cluster below level 5 has none.
    pub async fn named_policies(&self) -> Result<Vec<NamedPolicy>, Error> {
        let mut policies: Vec<NamedPolicy> = Vec::new();
        while self.require_lifecycle().await.is_ok() {
            let after = policies.last().map(|last| last.name.clone()).unwrap_or_default();
            let page = self.find_users(Kind::PoliciesAfter(after), false).await;
            let page = page.map_err(|fault| Error::new("list", "the policies", fault))?.policies;
            if page.is_empty() {
                break;
            }
            policies.extend(page.into_iter().map(NamedPolicy::from_wire));
        }
        Ok(policies)
    }

    /// Returns a user like [`Self::account`], with all policies that apply to it.
    pub async fn account_with_rights(&self, name: &str) -> Result<Option<(Account, EffectiveRights)>, Error> {
        let kind = Some(Kind::Name(name.to_owned()));
        let query = v1::FindUsers { kind, with_effective_rights: true, ..v1::FindUsers::default() };
        let found = self.send_user_query(query).await.and_then(|found| {
            let account = found.users.into_iter().next().map(Account::from_wire).transpose()?;
            Ok(account.map(|account| (account, EffectiveRights::from_wire(found.rights))))
        });
        match found {
            Err(fault) if fault.code() == Code::NotFound => Ok(None),
            found => found.map_err(|fault| Error::new("look up user", name, fault)),
        }
    }
}

impl Admin {
    /// Adds or replaces a named policy of at most 20 KiB. The caller must have validated the document.
    pub async fn put_named_policy(&self, name: &str, document: &str) -> Result<(), Error> {
        self.change_account("store policy", name, Order::PutPolicy(document.to_owned())).await
    }

    /// Removes a named policy. Fails while it is attached.
    pub async fn remove_named_policy(&self, name: &str) -> Result<(), Error> {
        self.change_account("remove policy", name, Order::RemovePolicy(RemovePolicy {})).await
    }

    /// Replaces the policies of a user, and sets whether it may only use S3. What is `None` stays unchanged.
    pub async fn set_user_rights(
        &self,
        name: &str,
        policies: Option<Vec<String>>,
        s3_only: Option<bool>,
    ) -> Result<(), Error> {
        let rights = UserRights { policies: policies.map(|names| Policies { names }), s3_only };
        self.change_account("change user", name, Order::SetUserRights(rights)).await
    }

    /// Replaces the policies of a group, which is given by its name or its gid.
    pub async fn set_group_policies(&self, group: &str, policies: Vec<String>) -> Result<(), Error> {
        self.change_account("change group", group, Order::SetGroupPolicies(Policies { names: policies })).await
    }
}
