use std::path::Path;

use config_tree::{ConfigNode, ValueOrigin};

/// Parses the input as a configuration section, and each of its lines as a command-line override. Returns whether the
/// input is a valid section.
///
/// The namenode's settings are omitted because its crate links RocksDB. They have the same value types.
pub(crate) fn configuration(input: &[u8]) -> bool {
    let Ok(text) = types::text::decode(input) else { return false };
    let path = Path::new("node.toml");
    for (key, value) in text.lines().filter_map(|line| line.split_once(" = ")) {
        let mut tree = ConfigNode::parse("", path).expect("an empty file is valid");
        let keys: Vec<_> = key.split('.').map(str::to_owned).collect();
        tree.set(&keys, value.to_owned(), ValueOrigin::Flag(key.to_owned()));
        is_section(&tree);
    }
    ConfigNode::parse(&text, path).is_ok_and(|tree| is_section(&tree))
}

fn is_section(tree: &ConfigNode) -> bool {
    tree.read::<client::Config>().is_ok()
        || tree.read::<datanode::DatanodeSettings>().is_ok()
        || tree.read::<s3_gateway::S3Settings>().is_ok()
}
