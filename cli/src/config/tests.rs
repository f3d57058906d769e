use std::path::PathBuf;

use super::*;

fn read_text(text: &str) -> Result<ConfigFile, String> {
    read(text, Path::new("d/node.toml"), Vec::new(), &[]).map_err(|problem| problem.to_string())
}

fn error_of(text: &str) -> String {
    read_text(text).expect_err("invalid configuration")
}

fn variable(name: &str, value: &str) -> environment::Variable {
    let variables = std::iter::once((name.into(), value.into()));
    environment::variables(variables).pop().expect("the variable names a section")
}

#[test]
fn unknown_key_error_has_position_and_suggestion() {
    assert_eq!(
        error_of("[client]\nhost = \"h\"\nop_timeuot = \"3s\"\n"),
        "d/node.toml:3:14: unknown key \"op_timeuot\" in [client]; did you mean \"op_timeout\"?"
    );
    assert_eq!(
        error_of("[datanodes]\nlisten = \"x\"\n"),
        "d/node.toml:1:2: unknown key \"datanodes\"; did you mean \"datanode\"?"
    );
    assert_eq!(
        error_of("[log]\nqqqqqqqqq = 1\n"),
        "d/node.toml:2:13: unknown key \"qqqqqqqqq\" in [log]; known keys: level, format"
    );
}

#[test]
fn gateway_in_namenode_needs_a_namenode() {
    let file = read_text("[hdfs]\nin_namenode = true\n").expect("well-formed");
    assert!(file.check(Path::new("d/node.toml")).is_err_and(|message| message.contains("[namenode]")));
}

#[test]
fn invalid_value_error_has_position() {
    assert_eq!(
        error_of("[client]\nop_timeout = 3\n"),
        "d/node.toml:2:14: client.op_timeout: 3 has no unit; write \"3s\" for seconds"
    );
    assert_eq!(
        error_of("namenodes = [\"a:1\", 2]\n"),
        "d/node.toml:1:21: namenodes: invalid type: integer `2`, expected a string"
    );
    assert_eq!(
        error_of("[client]\nread_ahead = \"4XB\"\n"),
        "d/node.toml:2:14: client.read_ahead: \"4XB\" is not a size; write a number with an optional unit, such as \
         128MiB, 1.5GiB or 512"
    );
    assert_eq!(
        error_of("[log]\nformat = \"xml\"\n"),
        "d/node.toml:2:10: log.format: unknown variant `xml`, expected one of `auto`, `human`, `json`"
    );
    assert_eq!(
        error_of("cluster = \"12\"\n"),
        "d/node.toml:1:11: cluster: \"12\" is not a cluster id of 32 hexadecimal digits"
    );
}

#[test]
fn lookalike_characters_are_reported() {
    assert!(error_of("[log]\nlevel\u{a0}= \"info\"\n").contains("a no-break space (U+00A0)"));
    assert!(error_of("[log]\nlevel = \u{201c}info\u{201d}\n").contains("a typographic quote (U+201C)"));
    assert!(!error_of("[log]\nlevel = \"a\u{a0}b\n").contains("U+"), "characters inside a string must not be flagged");
}

#[test]
fn blank_files_and_paths_are_found() {
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().join("node.toml");
    for (text, is_blank) in [
        ("# nothing\n", true),
        ("[namenode]\ndir = ''", true),
        ("[datanode]\nvolumes = ['a', '']", true),
        ("[namenode]\ndir = '.'", false),
    ] {
        std::fs::write(&path, text).expect("written");
        assert_eq!(find_blank(&path, &[]).expect("valid configuration").is_some(), is_blank, "{text}");
    }
}

#[test]
fn values_are_checked_without_the_key_file() {
    let cluster = "ab".repeat(16);
    let key = KeyPair::generate().public();
    let path = Path::new("d/node.toml");
    for role in
        ["[namenode]\nnode = 1\ndir = 'nn1'", "[datanode]\nhost = 'dn1'\nlisten = '10.0.0.2:9866'\nvolumes = ['dn1']"]
    {
        let text = format!(
            "cluster = '{cluster}'\nnamenodes = ['10.0.0.1:8020']\ncluster_key = '{key}'\n[credentials]\nkey_file = 'absent'\n{role}"
        );
        let file = read_text(&text).expect("valid configuration");
        assert!(file.check(path).expect_err("the key file is missing").contains("absent"));
        assert_eq!(file.check_without_files(path), Ok(()));
    }
}

#[test]
fn syntax_error_has_position() {
    let message = error_of("cluster = \"\n");
    assert!(message.starts_with("d/node.toml:1:1"), "{message}");
    assert!(message.contains("not valid TOML: "), "{message}");
    let message = error_of("[log]\nlevel \"info\"\n");
    assert!(message.starts_with("d/node.toml:2:"), "{message}");
}

#[test]
fn relative_paths_resolve_from_the_file() {
    let text = "[namenode]\ndir = \"nn1\"\nrack_map = \"racks\"\n[datanode]\nvolumes = [\"a\", \"/b\"]\nlocal_socket = \"s\"\n";
    let file = read_text(text).expect("valid configuration");
    let namenode = file.namenode.expect("the section is present");
    let datanode = file.datanode.expect("the section is present");
    assert_eq!((namenode.member.dir, namenode.datanodes.rack_map), (PathBuf::from("d/nn1"), Some("d/racks".into())));
    let volume = std::path::absolute("d/a").expect("the working directory exists");
    assert_eq!(datanode.volumes, [volume, "/b".into()].map(Into::into));
    assert_eq!(datanode.local_socket, Path::new("d/s"));
}

#[test]
fn flags_override_environment_which_overrides_file() {
    let text = "[client]\nwindow = 1\nop_timeout = \"1s\"\n[log]\nlevel = \"warn\"\n";
    let variables = vec![variable("ASHLAR_CLIENT__WINDOW", "2"), variable("ASHLAR_LOG__LEVEL", "info")];
    let flags = ["log.level=debug".parse().expect("valid override")];
    let file = read(text, Path::new("f"), variables, &flags).expect("valid configuration");
    assert_eq!(file.client.window, 2);
    assert_eq!(file.client.op_timeout, std::time::Duration::from_secs(1));
    assert_eq!(file.log.level.as_deref(), Some("debug"));
}

#[test]
fn environment_values_are_parsed_by_field_type() {
    let variables = vec![
        variable("ASHLAR_DATANODE__VOLUMES", "/a, /b"),
        variable("ASHLAR_DATANODE__RACK", "12"),
        variable("ASHLAR_NAMENODE__REPLICATION", "2"),
        variable("ASHLAR_NAMENODE__BLOCK_SIZE", "1MiB"),
        variable("ASHLAR_LOG__FORMAT", "json"),
    ];
    let file = read("[namenode]\n[datanode]\n", Path::new("f"), variables, &[]).expect("valid configuration");
    let namenode = file.namenode.expect("the section is present");
    let datanode = file.datanode.expect("the section is present");
    assert_eq!(datanode.volumes, ["/a", "/b"].map(|path| Path::new(path).to_owned().into()));
    assert_eq!(datanode.rack, "12");
    assert_eq!((namenode.files.replication, namenode.files.block_size), (2, types::ByteSize::mib(1)));
    assert_eq!(file.log.format, LogFormat::Json);
}

#[test]
fn invalid_override_error_names_its_source() {
    let error_of = |variables, flags: &[SettingOverride]| {
        read("[namenode]\n", Path::new("f"), variables, flags).expect_err("invalid configuration").to_string()
    };
    assert_eq!(
        error_of(vec![variable("ASHLAR_NAMENODE__REPLICATION", "two")], &[]),
        "the environment variable ASHLAR_NAMENODE__REPLICATION: namenode.replication: \"two\" is not a whole number in \
         range"
    );
    assert_eq!(
        error_of(Vec::new(), &["namenode.replicaton=2".parse().expect("valid override")]),
        "--set namenode.replicaton: unknown key \"replicaton\" in [namenode]; did you mean \"replication\"?"
    );
    assert_eq!(
        error_of(vec![variable("ASHLAR_NAMENODES__X", "1")], &[]),
        "the environment variable ASHLAR_NAMENODES__X: namenodes: expected a list; write the name of each of its \
         sections in double brackets, as in [[name]]"
    );
}

#[test]
fn variables_of_other_roles_are_ignored() {
    let file = read("[datanode]\n", Path::new("f"), vec![variable("ASHLAR_NAMENODE__DIR", "/x")], &[])
        .expect("valid configuration");
    assert!(file.namenode.is_none());
}

#[test]
fn missing_file_and_wrong_role_errors_give_advice() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let path = dir.path().join("none.toml");
    assert_eq!(
        load_as_written(&path).expect_err("missing").to_string(),
        format!("{}: no such file; `ashlar init` and `ashlar quickstart` write one", path.display())
    );
    let file = read_text("[datanode]\n").expect("valid configuration");
    assert_eq!(
        file.wrong_role_error(Path::new("f"), "namenode").to_string(),
        "f: has no [namenode] section: it is not the file of a namenode but of a datanode"
    );
    assert_eq!(
        file.membership(Path::new("f")).expect_err("no cluster").to_string(),
        "f: \"cluster\" is missing; write the id that `ashlar init` generated: cluster = \"<32 hexadecimal digits>\""
    );
}

#[test]
fn every_key_is_documented() {
    let page = include_str!("../../../docs/operations/configuration.md");
    // Set the optional settings, which would otherwise not be serialized.
    let listen = || "127.0.0.1:8020".parse().ok();
    let rack_map = Some("racks".into());
    let rack_script = Some("racks.sh".into());
    let audit_log = Some("audit".into());
    let namenode = namenode::NamenodeSettings::default().but(|settings| {
        (settings.member.listen, settings.member.advertise) = (listen(), listen());
        settings.datanodes.rack_map = rack_map;
        settings.datanodes.rack_script = rack_script;
        settings.audit.audit_log = audit_log;
        settings.access.node_keys = Some([("dn1".to_owned(), KeyPair::generate().public())].into());
        settings.sign_on.oidc = Some(Vec::new());
        settings.sign_on.membership_lifetime = Some(serde_json::from_str("\"30d\"").expect("the duration is valid"));
        settings.keys.encryption = Some(Default::default());
        settings.sign_on.directory = Some(toml::from_str("source = \"nss\"").expect("the settings are valid"));
    });
    let sections = [
        serde_json::to_value(namenode),
        serde_json::to_value(datanode::DatanodeSettings {
            advertise: listen(),
            ..datanode::DatanodeSettings::default()
        }),
        serde_json::to_value(s3_gateway::S3Settings {
            limits: toml::from_str("users.ann.requests = 1").expect("the limits are valid"),
            ..s3_gateway::S3Settings::default()
        }),
        serde_json::to_value(hdfs_gateway::HdfsSettings::default()),
        serde_json::to_value(client::Config::default()),
    ];
    for (name, section) in ["namenode", "datanode", "s3", "hdfs", "client"].iter().zip(sections) {
        let heading = format!("## `[{name}]`\n");
        let (_, text) = page.split_once(&heading).unwrap_or_else(|| panic!("no heading for [{name}]"));
        let text = text.split("\n## ").next().expect("split yields at least one part");
        let section = section.expect("the settings serialize");
        let mut expected_keys: Vec<_> = section.as_object().expect("a table").keys().map(String::as_str).collect();
        let rows = text.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
        let mut documented_keys: Vec<_> = rows.collect();
        expected_keys.sort_unstable();
        documented_keys.sort_unstable();
        assert_eq!(documented_keys, expected_keys, "[{name}]");
    }
}
