//! Tests that the list of commands is complete and valid.

use std::collections::BTreeSet;
use std::path::Path;

use types::ClusterLevel;

use crate::command::LIST;

/// A file that is missing from the list would silently not be compiled.
#[test]
fn every_command_file_is_listed() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/commands");
    let files = folder.read_dir().expect("the commands directory is readable").map(|file| {
        let path = file.expect("expected a file").path();
        path.file_stem().expect("expected a name").to_string_lossy().into_owned()
    });
    let files: BTreeSet<String> = files.filter(|name| name != "mod" && name != "operation").collect();
    let listed_modules: BTreeSet<String> = LIST.iter().map(|(_, _, module)| (*module).to_owned()).collect();
    let unlisted_modules: Vec<_> = files.difference(&listed_modules).collect();
    assert!(unlisted_modules.is_empty(), "add a line to commands! in src/commands/mod.rs for {unlisted_modules:?}");
}

#[test]
fn every_command_has_a_supported_level() {
    for (number, since, module) in LIST {
        let level = ClusterLevel::new(*since);
        assert!((ClusterLevel::FIRST..=ClusterLevel::HIGHEST).contains(&level), "{number}, {module}: {since}");
    }
}
