//! Plans a declaration against a cluster, and sends the changes.

use access_keys::SealingKey;
use client::objects::BucketSetting;
use client::{Admin, Client, User, UserChange};
use s3_gateway::{BucketPlace, documents};
use types::Path;

use super::change::{BucketChange, Change, ChangeStep};
use super::declaration::{Declaration, ROOT};
use super::plan::plan;
use super::state::ClusterState;
use crate::base::exit::{CliError, print_error};

/// Applies declarations with the rights of a superuser.
pub(crate) struct Provisioner<'a> {
    client: &'a Client,
    admin: Admin,
    /// Present if the declaration has secrets.
    sealing_key: Option<SealingKey>,
    /// The directory of new buckets.
    root: Path,
}

impl<'a> Provisioner<'a> {
    pub(crate) fn new(
        client: &'a Client,
        admin: Admin,
        sealing_key: Option<SealingKey>,
        root: &str,
    ) -> Result<Self, CliError> {
        let root = Path::parse(root.as_bytes()).map_err(|error| CliError::Usage(format!("{root}: {error}")))?;
        Ok(Self { client, admin, sealing_key, root })
    }

    /// Returns the necessary changes. Prints all problems of a declaration that does not fit the cluster.
    pub(crate) async fn plan(&self, declaration: &Declaration) -> Result<Vec<Change>, CliError> {
        let state =
            Box::pin(ClusterState::read(self.client, declaration, self.sealing_key.as_ref(), &self.root)).await?;
        plan(declaration, &state).map_err(|problems| {
            problems.iter().for_each(|problem| print_error(problem));
            CliError::Usage("nothing was changed".to_owned())
        })
    }

    pub(crate) async fn execute(&self, change: &Change) -> Result<(), CliError> {
        let result = Box::pin(self.send(&change.name, &change.step)).await;
        result.map_err(|error| CliError::Failed(format!("cannot {change}: {error}; the earlier changes were made")))
    }

    async fn send(&self, name: &str, step: &ChangeStep) -> Result<(), CliError> {
        let Self { client, admin, .. } = self;
        match step {
            ChangeStep::PutPolicy { document, .. } => admin.put_named_policy(name, document).await?,
            ChangeStep::AddGroup { gid } => admin.add_group(name, *gid, None).await?,
            ChangeStep::SetGroupPolicies(policies) => admin.set_group_policies(name, policies.clone()).await?,
            ChangeStep::AddUser { uid: None } => admin.add_user_with_new_id(name).await?,
            ChangeStep::AddUser { uid: Some(uid) } => {
                client.add_user(name, &User { uid: *uid, gid: *uid, groups: Vec::new() }).await?
            }
            ChangeStep::SetUserRights { policies, s3_only } => {
                admin.set_user_rights(name, policies.clone(), *s3_only).await?
            }
            ChangeStep::SetUserGroups(groups) => {
                client
                    .change_user(name, UserChange { groups: Some(self.gids(groups).await?), ..UserChange::default() })
                    .await?;
            }
            ChangeStep::SetUserDisabled(disabled) => {
                client.change_user(name, UserChange { disabled: Some(*disabled), ..UserChange::default() }).await?;
            }
            ChangeStep::CreateBucket { owner } => {
                let place = BucketPlace::new(&self.root, name).map_err(CliError::Usage)?;
                place.create(client, &self.owner(owner).await?).await?;
            }
            ChangeStep::SetBucket(change) => self.set_bucket(name, change).await?,
            ChangeStep::PutKey { key, secret, .. } => {
                let mut key = (**key).clone();
                if let Some(secret) = secret {
                    let sealing_key = self.sealing_key.as_ref().expect("a declaration with secrets has a sealing key");
                    key.sealed =
                        sealing_key.seal(name, &secret.0).map_err(|error| CliError::Failed(error.to_string()))?;
                }
                client.objects().store_access_key(key).await?;
            }
        }
        Ok(())
    }

    async fn gids(&self, groups: &[String]) -> Result<Vec<u32>, CliError> {
        let mut gids = Vec::new();
        for name in groups {
            gids.push(match name.parse() {
                Ok(gid) => gid,
                Err(_) => self.client.group(name).await?.ok_or_else(|| vanished("group", name))?.gid,
            });
        }
        gids.sort_unstable();
        gids.dedup();
        Ok(gids)
    }

    async fn owner(&self, name: &str) -> Result<User, CliError> {
        match self.client.account(name).await? {
            Some(account) => Ok(account.user),
            None if name == ROOT => Ok(User { uid: 0, gid: 0, groups: Vec::new() }),
            None => Err(vanished("user", name)),
        }
    }

    async fn set_bucket(&self, name: &str, change: &BucketChange) -> Result<(), CliError> {
        let (client, objects) = (self.client, self.client.objects());
        let directory = objects.bucket(name).await?.attributes.inode;
        match change {
            BucketChange::EncryptionKey(key) => client.set_directory_key(directory, key.as_deref()).await?,
            BucketChange::Class(class) => client.set_directory_class(directory, class.as_deref()).await?,
            BucketChange::Versioning(versioning) => objects.set_versioning(name, *versioning).await?,
            BucketChange::Quota(quota) => drop(client.set_quota(directory, *quota).await?),
            BucketChange::Tags(tags) => objects.set_tags(name, None, tags).await?,
            BucketChange::Lifecycle(rules) => objects.set_lifecycle(name, rules).await?,
            BucketChange::Cors(rules) => objects.set_bucket_setting(name, BucketSetting::Cors, rules.clone()).await?,
            BucketChange::Policy(None) => objects.set_bucket_setting(name, BucketSetting::Policy, None).await?,
            BucketChange::Policy(Some(text)) => {
                let record = documents::encode_bucket_policy(client, text, name).await;
                let record = record.map_err(|error| CliError::Failed(error.to_string()))?;
                objects.set_bucket_setting(name, BucketSetting::Policy, Some(record)).await?;
            }
        }
        Ok(())
    }
}

fn vanished(kind: &str, name: &str) -> CliError {
    CliError::Failed(format!("the {kind} {name} has just been removed"))
}
