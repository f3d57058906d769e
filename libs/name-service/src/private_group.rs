//! Finds a group that has only one user.
//!
//! This reads `/etc/passwd` and `/etc/group`, because a directory service need not list all members of a group.

/// Returns the first of a user's groups that no other user is in. It is never group 0, or a group of a directory service.
pub fn private_group(uid: u32, gid: u32, groups: &[u32]) -> Option<u32> {
    let read = |path| String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned();
    find(uid, &[&[gid], groups].concat(), &read("/etc/passwd"), &read("/etc/group"))
}

fn find(uid: u32, gids: &[u32], passwd: &str, groups: &str) -> Option<u32> {
    let passwd = rows(passwd);
    let groups = rows(groups);
    let number = |row: &[&str], column: usize| row.get(column)?.parse::<u32>().ok();
    let names: Vec<&str> = passwd.iter().filter(|row| number(row, 2) == Some(uid)).map(|row| row[0]).collect();
    let has_others = |gid: u32| {
        let is_primary = passwd.iter().any(|row| number(row, 3) == Some(gid) && number(row, 2) != Some(uid));
        let lists = groups.iter().filter(|row| number(row, 2) == Some(gid)).filter_map(|row| row.get(3));
        is_primary || lists.flat_map(|list| list.split(',')).any(|name| !name.is_empty() && !names.contains(&name))
    };
    let is_local = |gid: u32| gid == uid || (!names.is_empty() && groups.iter().any(|row| number(row, 2) == Some(gid)));
    gids.iter().copied().find(|gid| *gid != 0 && is_local(*gid) && !has_others(*gid))
}

fn rows(text: &str) -> Vec<Vec<&str>> {
    text.lines().map(|line| line.split(':').collect()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0::/:\nann:x:1000:1000::/:\nbob:x:1001:100::/:\neve:x:1002:100::/:\n\nbroken\n";
    const GROUPS: &str = "root:x:0:\nann:x:1000:\nusers:x:100:\nbobs:x:500:bob\nteam:x:600:bob,eve\nbroken\n";

    #[test]
    fn shared_groups_are_not_private() {
        let private = |uid, gids: &[u32]| find(uid, gids, PASSWD, GROUPS);
        assert_eq!(private(1000, &[1000, 600]), Some(1000));
        assert_eq!(private(1001, &[100, 600, 500]), Some(500));
        assert_eq!(private(1002, &[100, 600, 0]), None);
        assert_eq!(private(1234, &[1234]), Some(1234), "a user without an entry, as in a container");
        assert_eq!(private(1234, &[70_000]), None, "a group of a directory service");
    }
}
