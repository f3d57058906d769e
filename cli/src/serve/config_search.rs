//! Finds the configuration of a server on an installed host.

use std::path::{Path, PathBuf};

use crate::base::exit::CliError;

/// Returns the file `node-NAME.toml` or, without a name, the only such file that has the section of `role`.
///
/// The first directory with a match is used.
pub(super) fn find(directories: &[&Path], role: &str, name: Option<&str>) -> Result<PathBuf, CliError> {
    for directory in directories {
        let mut matches = match name {
            Some(name) => Vec::from_iter(
                Some(directory.join(format!("node-{name}.toml"))).filter(|path| path.symlink_metadata().is_ok()),
            ),
            None => files_of_role(directory, role)?,
        };
        if matches.len() > 1 {
            let directory_name = directory.display();
            return Err(CliError::Usage(format!(
                "{directory_name} has {} files with a [{role}] section; select one with --node NAME",
                matches.len()
            )));
        }
        if let Some(path) = matches.pop() {
            return Ok(path);
        }
    }
    let searched: Vec<_> = directories.iter().map(|directory| directory.display().to_string()).collect();
    let expected =
        name.map_or_else(|| format!("node-NAME.toml with a [{role}] section"), |name| format!("node-{name}.toml"));
    Err(CliError::Usage(format!(
        "{} have no {expected}; create one with `ashlar init`, or name a file with --config",
        searched.join(" and ")
    )))
}

fn files_of_role(directory: &Path, role: &str) -> Result<Vec<PathBuf>, CliError> {
    let entries = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries.map_err(|error| CliError::local(directory, &error))?,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry.map_err(|error| CliError::local(directory, &error))?;
        if entry.file_name().to_str().is_some_and(|name| name.starts_with("node-") && name.ends_with(".toml")) {
            let path = entry.path();
            let tree = client_config::parse_tree(&client_config::read_text(&path)?, &path, Vec::new());
            files.extend(tree.map_err(client_config::ConfigError::from)?.has(role).then_some(path));
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_found_by_name_or_unique_role() {
        let [first, second] = [(); 2].map(|()| tempfile::tempdir().expect("a temporary directory"));
        for (directory, name, role) in
            [(&first, "a", "namenode"), (&second, "a", "s3"), (&second, "b", "datanode"), (&second, "c", "datanode")]
        {
            std::fs::write(directory.path().join(format!("node-{name}.toml")), format!("[{role}]\n")).expect("written");
        }
        let find = |role, name| find(&[first.path(), second.path()], role, name).map_err(|failure| failure.to_string());
        assert_eq!(find("namenode", Some("a")), Ok(first.path().join("node-a.toml")));
        assert_eq!(find("s3", None), Ok(second.path().join("node-a.toml")));
        assert_eq!(find("datanode", Some("c")), Ok(second.path().join("node-c.toml")));
        assert!(find("datanode", None).expect_err("two files").contains("--node"));
        assert!(find("hdfs", None).expect_err("no file").contains("--config"));
    }
}
