use super::*;

fn config(namenodes: &[&str], settings: NamenodeSettings) -> NamenodeConfig {
    let namenodes = namenodes.iter().map(|text| text.parse().expect("an address")).collect();
    NamenodeConfig { cluster: ClusterId::from_bytes([1; 16]), namenodes, credentials: None, old_key: None, settings }
}

#[test]
fn remote_members_need_keys_and_reachable_address() {
    let key_pair = KeyPair::generate();
    let credentials = Credentials { cluster_key: key_pair.public(), key_pair };
    let with_keys = |namenodes: &[&str], settings| NamenodeConfig {
        credentials: Some(credentials.clone()),
        ..config(namenodes, settings)
    };
    let wildcard = |port| Some(NodeAddress::Ip(([0, 0, 0, 0], port).into()));
    let addresses = ["10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"];
    let second_member = with_keys(
        &addresses,
        NamenodeSettings::default().but(|settings| {
            settings.member.node = 2;
            settings.member.listen = wildcard(1);
        }),
    );
    assert_eq!(second_member.check(), Ok(()));
    assert_eq!(
        (second_member.address().to_string(), second_member.advertised().to_string()),
        ("0.0.0.0:1".into(), addresses[1].into())
    );
    let forwarded_member = with_keys(
        &addresses,
        NamenodeSettings::default().but(|settings| settings.member.advertise = "10.9.9.9:7".parse().ok()),
    );
    assert_eq!((forwarded_member.check(), forwarded_member.advertised().to_string()), (Ok(()), "10.9.9.9:7".into()));

    let joined_member = with_keys(
        &addresses,
        NamenodeSettings::default().but(|settings| {
            settings.member.node = 4;
            settings.member.listen = wildcard(1);
        }),
    );
    assert!(joined_member.check().expect_err("a wildcard address must be refused").contains("advertise"));
    let keyless =
        config(&["127.0.0.1:1"], NamenodeSettings::default().but(|settings| settings.member.listen = wildcard(1)));
    assert!(keyless.check().expect_err("a non-loopback address requires keys").contains("--add-keys"));
    let keys_only = NamenodeSettings::default().but(|settings| settings.access.local_access = LocalAccess::Keys);
    assert_eq!(with_keys(&addresses, keys_only.clone()).check(), Ok(()));
    assert!(
        config(&["127.0.0.1:1"], keys_only)
            .check()
            .expect_err("key access requires credentials")
            .contains("cluster_key")
    );
    let node_credentials = Credentials { cluster_key: credentials.cluster_key, key_pair: KeyPair::generate() };
    let wrong_key = NamenodeConfig { credentials: Some(node_credentials), ..second_member };
    assert!(wrong_key.check().expect_err("a node key must be refused").contains("cluster.key"));
}

#[test]
fn bad_configuration_is_refused_with_its_reason() {
    let addresses = ["127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"];
    assert_eq!(config(&addresses, NamenodeSettings::default()).check(), Ok(()));
    let refusal = |namenodes: &[&str], settings| config(namenodes, settings).check().expect_err("must be refused");
    assert!(refusal(&[], NamenodeSettings::default()).contains("1 to 9"));
    let added_member = NamenodeSettings::default().but(|settings| {
        settings.member.node = 4;
        settings.member.listen = "127.0.0.1:4".parse().ok();
    });
    assert_eq!(config(&addresses, added_member).check(), Ok(()));
    assert!(refusal(&["10.0.0.1:1"], NamenodeSettings::default()).contains("without keys is limited to one machine"));
    assert!(
        refusal(&addresses, NamenodeSettings::default().but(|settings| settings.member.node = 4)).contains("position")
    );
    assert!(
        refusal(&addresses, NamenodeSettings::default().but(|settings| settings.files.replication = 0))
            .contains("at least 1")
    );
    let short_abort = NamenodeSettings::default().but(|settings| settings.log.stall_abort = Duration::from_secs(1));
    assert!(refusal(&addresses, short_abort).contains("stall_abort"));
    let limits =
        NamenodeSettings::default().but(|settings| settings.sessions.lease_hard_limit = Duration::from_secs(1));
    assert!(refusal(&addresses, limits).contains("lease_soft_limit"));
    assert!(
        refusal(&addresses, NamenodeSettings::default().but(|settings| settings.files.block_size = ByteSize::new(5)))
            .contains("4096")
    );
}

#[test]
fn sign_on_settings_are_bounded_and_shared_with_absolute_paths() {
    let parse = |text: &str| toml::from_str::<NamenodeSettings>(text).expect("valid settings");
    for text in ["login_lifetime = \"0s\"", "login_lifetime = \"31d\"", "first_id = 0", "first_id = 2147483648"] {
        assert!(config(&["127.0.0.1:1"], parse(text)).check().is_err(), "{text}");
    }
    assert!(NEWER_KEYS.iter().all(|key| !NamenodeSettings::default().shared().contains_key(*key)));
    assert_eq!(parse("first_id = 5000").shared()["first_id"], "5000");
    let provider = |issuer: &str, ca_file: &str| {
        parse(&format!("[[oidc]]\nname = \"a\"\nclient_id = \"c\"\nissuer = \"{issuer}\"\nca_file = \"{ca_file}\""))
            .shared()
    };
    let absolute = std::env::current_dir().expect("a working directory").join("ca.pem").display().to_string();
    assert!(provider("https://a", "./ca.pem")["oidc"].contains(&absolute));
    assert_ne!(provider("https://a", "/ca.pem"), provider("https://b", "/ca.pem"));
}

#[test]
fn refuse_older_clients_is_compared_between_members() {
    let shared = |line: &str| {
        let text = format!("[encryption]\nmaster_key_file = \"/key\"\n{line}");
        toml::from_str::<NamenodeSettings>(&text).expect("valid settings").shared()
    };
    assert_eq!(shared("refuse_older_clients = false"), shared(""));
    assert_ne!(shared("refuse_older_clients = true"), shared(""));
}

#[test]
fn settings_read_units_and_refuse_unknown_fields() {
    let settings: NamenodeSettings =
        toml::from_str("block_size = \"1MiB\"\ndead_after = \"7s\"").expect("valid settings");
    assert_eq!((settings.files.block_size, settings.datanodes.dead_after), (ByteSize::mib(1), Duration::from_secs(7)));
    assert!(toml::from_str::<NamenodeSettings>("dead_aftr = \"7s\"").is_err());
}
