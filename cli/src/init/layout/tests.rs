use super::*;

fn addresses<T: From<SocketAddr>>(ports: &[u16]) -> Vec<T> {
    ports.iter().map(|port| SocketAddr::from(([127, 0, 0, 1], *port)).into()).collect()
}

fn cluster_at(namenodes: &[u16], datanodes: &[u16]) -> ListenAddresses {
    let http: Vec<u16> = namenodes.iter().chain(datanodes).map(|port| port + 3000).collect();
    ListenAddresses { namenodes: addresses(namenodes), datanodes: addresses(datanodes), http: addresses(&http) }
}

fn layout(dir: &Path) -> ClusterLayout {
    let layout = ClusterLayout::generate(cluster_at(&[1001, 1002, 1003], &[2001, 2002]), None).expect("a random id");
    layout.create(dir, None).expect("created");
    layout
}

#[test]
fn each_file_refers_to_its_own_key() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let keys = ClusterKeys::generate(["dn1".to_owned(), "dn2".to_owned()]);
    let layout = ClusterLayout::generate(cluster_at(&[1001], &[2001, 2002]), Some(&keys)).expect("a random id");
    layout.create(dir.path(), Some(&keys)).expect("created");
    assert_eq!(ClusterLayout::load(dir.path()).expect("valid configuration"), layout);
    let credentials = |path: &Path| {
        let file = config::load_as_written(path).expect("valid configuration");
        file.credentials(path).expect("readable").expect("the file has credentials")
    };
    let cluster_key = keys.cluster.public();
    for path in [client_file(dir.path()), node_file(dir.path(), "nn1")] {
        assert_eq!(credentials(&path), client::Credentials { cluster_key, key_pair: keys.cluster.clone() });
    }
    for (name, key_pair) in &keys.datanodes {
        let node_credentials = credentials(&node_file(dir.path(), name));
        assert_eq!(node_credentials, client::Credentials { cluster_key, key_pair: key_pair.clone() });
    }
    let file = config::load_as_written(&node_file(dir.path(), "nn1")).expect("valid configuration");
    let settings = file.namenode.expect("a namenode section");
    assert_eq!(settings.access.local_access, namenode::LocalAccess::Keys);
    let public_keys: Vec<_> = keys.datanodes.iter().map(|(name, pair)| (name.clone(), pair.public())).collect();
    assert_eq!(settings.access.node_keys.into_iter().flatten().collect::<Vec<_>>(), public_keys);

    // An interrupted creation is cleared, including its key files, and can be repeated.
    fs::write(dir.path().join(UNFINISHED_MARKER), b"").expect("written");
    assert!(!ClusterLayout::exists(dir.path()).expect("readable"));
    layout.create(dir.path(), Some(&keys)).expect("the directory was cleared");
}

#[test]
fn created_layout_loads_unchanged() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    assert!(!ClusterLayout::exists(dir.path()).expect("readable"));
    let layout = layout(dir.path());
    assert!(ClusterLayout::exists(dir.path()).expect("readable"));
    assert_eq!(ClusterLayout::load(dir.path()).expect("valid configuration"), layout);

    let file = config::load_as_written(&node_file(dir.path(), "nn2")).expect("valid configuration");
    let settings = file.namenode.expect("a namenode section");
    assert_eq!((settings.member.node, settings.member.dir, settings.files.replication), (2, dir.path().join("nn2"), 2));
    let file = config::load_as_written(&node_file(dir.path(), "dn2")).expect("valid configuration");
    let settings = file.datanode.expect("a datanode section");
    assert_eq!((settings.host.as_str(), settings.volumes), ("dn2", vec![dir.path().join("dn2").into()]));
}

#[test]
fn move_to_replaces_only_addresses() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let mut layout = layout(dir.path());
    let path = node_file(dir.path(), "dn1");
    let text = fs::read_to_string(&path).expect("readable").replace("[http]", "rack = \"r1\" # mine\n[http]");
    fs::write(&path, &text).expect("written");
    // The new addresses overlap the old ones.
    layout.move_to(dir.path(), cluster_at(&[1002, 1003, 1004], &[2002, 2001])).expect("the addresses are replaced");
    assert_eq!(ClusterLayout::load(dir.path()).expect("valid configuration"), layout);
    let text = text.replace("5001", "5002");
    let expected = text.replace("1003", "1004").replace("1002", "1003").replace("1001", "1002").replace("2001", "2002");
    assert_eq!(fs::read_to_string(&path).expect("readable"), expected);
}

#[test]
fn only_an_unfinished_cluster_is_cleared() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    layout(dir.path());
    fs::write(dir.path().join(UNFINISHED_MARKER), b"").expect("written");
    assert!(!ClusterLayout::exists(dir.path()).expect("readable"));
    assert!(!dir.path().join("nn1").exists());
    layout(dir.path());

    fs::remove_file(client_file(dir.path())).expect("removed");
    let failure = ClusterLayout::exists(dir.path()).expect_err("client.toml is missing");
    let expected = format!(
        "{0}/dn1: already exists, but {0}/client.toml is missing, which identifies its cluster; \
         restore that file, or choose another directory",
        dir.path().display()
    );
    assert_eq!(failure.to_string(), expected);
    assert!(dir.path().join("nn1").exists());
}

#[test]
fn directory_lock_is_exclusive() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let guard = lock(dir.path()).expect("the directory is unlocked");
    let failure = lock(dir.path()).expect_err("the directory is locked");
    let expected = format!(
        "{}: another ashlar (process {}) uses this directory; stop it first, or choose another directory",
        dir.path().display(),
        std::process::id()
    );
    assert_eq!(failure.to_string(), expected);
    drop(guard);
    lock(dir.path()).expect("the lock was released");
}
