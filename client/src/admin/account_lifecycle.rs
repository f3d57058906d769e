//! Renames and adopts users, manages groups, and lists logins. All of it requires the superuser and cluster level 5.

use proto::v1;
use proto::v1::change_account_request::{AddGroup, AdoptUser, AllocateUser, Order as AccountOrder, RemoveGroup};
use proto::v1::change_user::{Order, Release};
use proto::v1::find_users::{Kind, LoginsOf};
use types::{Code, Timestamp};

use super::sign_on::LoginDetails;
use crate::admin::Admin;
use crate::client::Client;
use crate::model::account::Subject;
use crate::model::error::{Error, Fault};

/// The first cluster level at which accounts have a history.
const LIFECYCLE_LEVEL: u32 = 5;

impl Client {
    /// Gives a user another name. Its keys and logins stay valid, and it reserves the old name.
    pub async fn rename_user(&self, name: &str, to: &str) -> Result<(), Error> {
        self.require_lifecycle().await.map_err(|fault| Error::new("rename user", name, fault))?;
        self.send_user_change("rename user", name, Order::Rename(to.to_owned())).await
    }

    /// Makes a former name of a user available to others.
    pub async fn release_user_name(&self, name: &str) -> Result<(), Error> {
        self.require_lifecycle().await.map_err(|fault| Error::new("release name", name, fault))?;
        self.send_user_change("release name", name, Order::Release(Release {})).await
    }

    /// Returns the valid logins of a user, oldest first.
    pub async fn user_logins(&self, name: &str) -> Result<Vec<LoginDetails>, Error> {
        let failure = |fault| Error::new("list the logins of", name, fault);
        self.require_lifecycle().await.map_err(failure)?;
        let (mut logins, mut after) = (Vec::new(), Vec::new());
        loop {
            let page = self
                .find_users(Kind::LoginsOf(LoginsOf { name: name.to_owned(), after }), false)
                .await
                .map_err(failure)?;
            logins.extend(page.logins.into_iter().map(|login| LoginDetails {
                subject: Subject::from_wire(login.subject.unwrap_or_default()),
                started: Timestamp::from_nanos(login.started),
                expires: Timestamp::from_nanos(login.expires),
            }));
            if page.next_login.is_empty() {
                logins.sort_by_key(|login| login.started);
                return Ok(logins);
            }
            after = page.next_login;
        }
    }

    /// Fails below the level of these operations. An older namenode would ignore the fields that it does not know.
    pub(crate) async fn require_lifecycle(&self) -> Result<(), Fault> {
        match self.0.metadata.has_level(LIFECYCLE_LEVEL).await {
            true => Ok(()),
            false => Err(Fault::refused(Code::NotSupported, "this needs cluster level 5; see `ashlar admin upgrade`")),
        }
    }
}

impl Admin {
    /// Makes a user follow the entry of its name in the directory. It keeps its uid, subjects, keys and logins.
    pub async fn adopt_user(&self, name: &str) -> Result<(), Error> {
        self.change_account("adopt user", name, AccountOrder::AdoptUser(AdoptUser {})).await
    }

    /// Adds a user whose uid and gid are an id that nothing has used.
    pub async fn add_user_with_new_id(&self, name: &str) -> Result<(), Error> {
        self.change_account("add user", name, AccountOrder::AllocateUser(AllocateUser {})).await
    }

    /// Adds a group, with an allocated gid unless one is given. `claim` is the value in tokens that selects it instead of its name.
    pub async fn add_group(&self, name: &str, gid: Option<u32>, claim: Option<&str>) -> Result<(), Error> {
        self.change_account(
            "add group",
            name,
            AccountOrder::AddGroup(AddGroup { gid, claim: claim.map(str::to_owned) }),
        )
        .await
    }

    /// Gives a group another name. Tokens still select it by the value that they have had.
    pub async fn rename_group(&self, name: &str, to: &str) -> Result<(), Error> {
        self.change_account("rename group", name, AccountOrder::RenameGroup(to.to_owned())).await
    }

    /// Removes a group, and takes it from its members. Files keep its gid, which is not allocated again.
    pub async fn remove_group(&self, name: &str) -> Result<(), Error> {
        self.change_account("remove group", name, AccountOrder::RemoveGroup(RemoveGroup {})).await
    }

    pub(super) async fn change_account(
        &self,
        operation: &'static str,
        name: &str,
        order: AccountOrder,
    ) -> Result<(), Error> {
        let request =
            &v1::ChangeAccountRequest { name: name.to_owned(), by: self.operator().to_owned(), order: Some(order) };
        let route = self.sign_on_route();
        let reply = route.call(|mut service| async move { service.change_account(request.clone()).await }).await;
        reply.map(drop).map_err(|fault| Error::new(operation, name, fault))
    }
}
