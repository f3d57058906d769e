//! Whoever starts a cluster of their own is its superuser. Who is not root is that by the supergroup.

use client::{Client, Config, User};

use crate::base::accounts::group;
use crate::base::exit::Failure;

/// Makes the user of this process a superuser, if that is not root and the cluster has no supergroup. The name of the group
/// that is it now.
pub(super) async fn appoint(config: Config) -> Result<Option<String>, Failure> {
    let user = User::of_process();
    if user.uid == 0 {
        return Ok(None);
    }
    let Some(own) = name_service::private_group(user.uid, user.gid, &user.groups) else {
        return Ok(None);
    };
    let superuser = User { uid: 0, gid: 0, groups: Vec::new() };
    let client = Client::connect(Config { user: superuser, ..config }).await?;
    let appointed = match client.supergroup().await {
        Ok(None) => client.set_supergroup(Some(own)).await.map(|()| Some(group(own))),
        other => other.map(|_| None),
    };
    client.close().await?;
    Ok(appointed?)
}
