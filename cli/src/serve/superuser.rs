//! Makes the user who starts a quickstart cluster its superuser. Users other than root get this through the supergroup.

use client::{Client, Config, User};

use crate::base::accounts::group;
use crate::base::exit::CliError;

/// Makes the current user's private group the supergroup and returns its name. Returns `None` if the user is root or
/// has no private group, or if a supergroup is already set.
pub(super) async fn grant_to_current_user(config: Config) -> Result<Option<String>, CliError> {
    let user = User::of_process();
    if user.uid == 0 {
        return Ok(None);
    }
    let Some(gid) = name_service::private_group(user.uid, user.gid, &user.groups) else {
        return Ok(None);
    };
    let superuser = User { uid: 0, gid: 0, groups: Vec::new() };
    let client = Client::connect(Config { user: superuser, ..config }).await?;
    let result = match client.supergroup().await {
        Ok(None) => client.set_supergroup(Some(gid)).await.map(|()| Some(group(gid))),
        other => other.map(|_| None),
    };
    client.close().await?;
    Ok(result?)
}
