use super::*;

const CLUSTER: ClusterId = ClusterId::from_bytes([1; 16]);
const OTHER_CLUSTER: ClusterId = ClusterId::from_bytes([2; 16]);

#[test]
fn missing_or_foreign_identity_is_refused() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dirs = [dir.path().join("1"), dir.path().join("2")];
    assert!(matches!(check(&dirs[0], CLUSTER, 1), Err(IdentityError::Missing { .. })));
    found(&dirs, CLUSTER).expect("empty directories");
    let first = check(&dirs[0], CLUSTER, 1).expect("the identity matches");
    found(&dirs, CLUSTER).expect("formatting is idempotent");
    assert_eq!(check(&dirs[0], CLUSTER, 1).expect("the identity matches"), first);
    assert!(matches!(check(&dirs[0], OTHER_CLUSTER, 1), Err(IdentityError::Foreign { .. })));
    assert!(matches!(check(&dirs[0], CLUSTER, 2), Err(IdentityError::Foreign { .. })));
    assert!(matches!(join(&dirs[0], CLUSTER, 4, &[]), Err(IdentityError::Foreign { .. })));
    fs::write(dirs[0].join(IDENTITY_FILE), "version = 9").expect("writable");
    assert!(matches!(check(&dirs[0], CLUSTER, 1), Err(IdentityError::Unreadable { .. })));
}

/// Invariant 1: every founder lists the disk ids of all, and a missing one is not recreated.
#[test]
fn founders_are_only_formatted_together() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dirs = [dir.path().join("1"), dir.path().join("2")];
    found(&dirs, CLUSTER).expect("empty directories");
    let first = check(&dirs[0], CLUSTER, 1).expect("the identity matches");
    let second = check(&dirs[1], CLUSTER, 2).expect("the identity matches");
    assert_eq!(first.founders, second.founders);
    let disks: Vec<_> = first.founders.iter().map(|founder| Some(founder.disk)).collect();
    assert_eq!(disks, [first.disk, second.disk]);
    assert_ne!(first.disk, second.disk);
    fs::remove_dir_all(&dirs[1]).expect("wiped");
    assert!(matches!(found(&dirs, CLUSTER), Err(IdentityError::Partial { .. })));
}

/// Invariant 3: before `begin`, a directory counts as fresh; afterwards, a missing log or state means that it was
/// wiped.
#[test]
fn directory_that_lost_its_log_or_state_is_quarantined() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path();
    join(dir, CLUSTER, 4, &[]).expect("formatted");
    for (name, file) in [("log", "watermark"), ("state", "CURRENT")] {
        let identity = admit(dir, CLUSTER, 4).expect("an unused directory is admitted");
        fs::create_dir_all(dir.join("log")).expect("writable");
        fs::create_dir_all(dir.join("state")).expect("writable");
        fs::write(dir.join("log/watermark"), "").expect("writable");
        fs::write(dir.join("state/CURRENT"), "").expect("writable");
        begin(dir, &identity).expect("writable");
        admit(dir, CLUSTER, 4).expect("intact");
        fs::remove_file(dir.join(name).join(file)).expect("exists");
        let error = admit(dir, CLUSTER, 4).expect_err("a wiped directory must be refused").to_string();
        assert!(error.contains(name) && error.contains("is missing") && error.contains("raft remove"), "{error}");
        write(dir, &DirectoryIdentity { begun: false, ..identity }).expect("writable");
    }
}

#[test]
fn directory_is_not_world_accessible() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let dir = dir.path().join("nn1");
    let mode = || fs::metadata(&dir).expect("the directory exists").mode() & 0o7777;
    join(&dir, CLUSTER, 4, &[]).expect("formatted");
    assert_eq!(mode(), 0o700);
    // Older releases set the first mode; the second is an operator's choice.
    for (old_mode, new_mode) in [(0o755, 0o700), (0o750, 0o750)] {
        fs::set_permissions(&dir, Permissions::from_mode(old_mode)).expect("permissions set");
        admit(&dir, CLUSTER, 4).expect("admitted");
        assert_eq!(mode(), new_mode);
    }
}

/// Checks invariant 4.
#[test]
fn recorded_quarantine_prevents_start() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    join(dir.path(), CLUSTER, 4, &[]).expect("formatted");
    quarantine(dir.path(), "it was removed").expect("writable");
    let error = admit(dir.path(), CLUSTER, 4).expect_err("a quarantined directory must be refused").to_string();
    assert!(error.contains("it was removed"), "{error}");
    check(dir.path(), CLUSTER, 4).expect("the identity is intact");
}

/// Checks the golden text of both versions. Version 1 has no disk id and no founders.
#[test]
fn both_versions_of_the_file_are_read() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let id = "01".repeat(16);
    fs::write(dir.path().join(IDENTITY_FILE), format!("version = 1\ncluster = \"{id}\"\nnode = 2\n"))
        .expect("writable");
    assert_eq!(admit(dir.path(), CLUSTER, 2).expect("a supported version").disk, None);
    let disk = "02".repeat(16);
    let text = format!(
        "version = 2\ncluster = \"{id}\"\nnode = 1\ndisk = \"{disk}\"\nbegun = false\n\n[[founders]]\nnode = 1\ndisk = \
         \"{disk}\"\n"
    );
    fs::write(dir.path().join(IDENTITY_FILE), &text).expect("writable");
    let identity = admit(dir.path(), CLUSTER, 1).expect("a supported version");
    assert_eq!(identity.founders, [Founder { node: 1, disk: DiskId::from_bytes([2; 16]) }]);
    assert_eq!(toml::to_string(&identity).expect("serialized"), text);
}
