//! Whoever starts a cluster of their own is its superuser. Who is not root is that by the supergroup.

use client::{Client, Config, User};

use crate::base::accounts::{group, system_file};
use crate::base::exit::Failure;

/// Makes the user of this process a superuser, if that is not root and the cluster has no supergroup. The name of the group
/// that is it now.
pub(super) async fn appoint(config: Config) -> Result<Option<String>, Failure> {
    let user = User::of_process();
    if user.uid == 0 {
        return Ok(None);
    }
    let Some(own) = own_group(&user, &system_file("/etc/passwd"), &system_file("/etc/group")) else {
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

/// A group that nobody else on this machine is in: the others are not to become superusers.
fn own_group(user: &User, passwd: &str, groups: &str) -> Option<u32> {
    let lines = |text: &str| -> Vec<Vec<String>> {
        text.lines().map(|line| line.split(':').map(str::to_owned).collect()).collect()
    };
    let (passwd, groups) = (lines(passwd), lines(groups));
    let number = |line: &[String], at: usize| line.get(at).and_then(|text| text.parse::<u32>().ok());
    let names: Vec<&String> =
        passwd.iter().filter(|line| number(line, 2) == Some(user.uid)).filter_map(|line| line.first()).collect();
    let has_others = |gid: u32| {
        let primary = passwd.iter().any(|line| number(line, 3) == Some(gid) && number(line, 2) != Some(user.uid));
        let members = groups.iter().filter(|line| number(line, 2) == Some(gid)).filter_map(|line| line.get(3));
        let mut members = members.flat_map(|members| members.split(',')).filter(|name| !name.is_empty());
        primary || members.any(|name| !names.iter().any(|own| *own == name))
    };
    // Who else is in a group of a directory service is in neither file.
    let is_local =
        |gid: u32| gid == user.uid || (!names.is_empty() && groups.iter().any(|line| number(line, 2) == Some(gid)));
    let mut gids = std::iter::once(user.gid).chain(user.groups.iter().copied());
    gids.find(|gid| *gid != 0 && is_local(*gid) && !has_others(*gid))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0::/:\nann:x:1000:1000::/:\nbob:x:1001:100::/:\neve:x:1002:100::/:\n";
    const GROUPS: &str = "root:x:0:\nann:x:1000:\nusers:x:100:\nbobs:x:500:bob\nteam:x:600:bob,eve\n";

    fn own(uid: u32, gid: u32, groups: &[u32]) -> Option<u32> {
        own_group(&User { uid, gid, groups: groups.to_vec() }, PASSWD, GROUPS)
    }

    #[test]
    fn a_group_that_others_are_in_is_not_made_the_supergroup() {
        assert_eq!(own(1000, 1000, &[1000, 600]), Some(1000));
        assert_eq!(own(1001, 100, &[100, 600, 500]), Some(500));
        assert_eq!(own(1002, 100, &[600, 0]), None);
        // A user without a line, as in a container.
        assert_eq!(own(1234, 1234, &[]), Some(1234));
        assert_eq!(own(1234, 70_000, &[]), None, "a group of a directory service");
    }
}
