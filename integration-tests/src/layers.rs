//! Checks the modules of every crate: no import points to a higher layer, and imports form no cycle. Checks that the crates in
//! `libs/` use no crate outside it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// Top-level modules, each with those that it may import. Modules that are not listed may import all others.
type Layers = &'static [(&'static str, &'static [&'static str])];

const NAMESPACE: Layers = &[
    ("model", &[]),
    ("rules", &["model"]),
    ("planning", &["model"]),
    ("commands", &["model", "rules"]),
    ("queries", &["model", "rules"]),
];

const CLIENT: Layers = &[
    ("model", &[]),
    ("metadata", &["model"]),
    ("blocks", &["model"]),
    ("client", &["model", "metadata", "blocks"]),
    ("files", &["model", "metadata", "blocks", "client"]),
    ("objects", &["model", "metadata", "client", "files"]),
    ("admin", &["model", "metadata", "client"]),
    ("snapshot_copy", &["model", "metadata", "client", "files", "objects", "admin"]),
    ("health", &["model", "client", "files", "objects", "snapshot_copy", "admin"]),
];

const S3_GATEWAY: Layers = &[
    ("protocol", &[]),
    ("sharing", &[]),
    ("auth", &["protocol", "sharing"]),
    ("operations", &["protocol", "auth"]),
    ("http", &["protocol", "sharing", "auth", "settings"]),
    ("delivery", &["protocol"]),
    ("service", &["protocol", "auth", "operations"]),
];

const HDFS_GATEWAY: Layers = &[
    ("protocol", &[]),
    ("identity", &["protocol", "settings", "principals"]),
    ("operations", &["protocol", "settings", "identity", "metrics", "peers"]),
];

const NAMENODE: Layers = &[
    ("member", &[]),
    ("state", &["member", "clock", "machine", "queue", "metrics", "settings"]),
    ("clients", &["clock", "queue", "state"]),
];

const FUSE_MOUNT: Layers = &[
    ("model", &[]),
    ("host", &[]),
    ("coherence", &["model"]),
    ("handles", &["model", "coherence"]),
    ("tree", &["model", "coherence", "handles"]),
    ("kernel", &["model", "host", "coherence", "handles", "tree"]),
];

const CLI: Layers = &[
    ("base", &[]),
    ("config", &["base"]),
    ("cluster", &["base", "config"]),
    ("copy", &["base", "cluster"]),
    ("fs", &["base", "cluster", "copy"]),
    ("object", &["base", "cluster", "copy"]),
    ("mirror", &["base", "config", "cluster", "copy"]),
    ("login", &["base", "config", "cluster"]),
    ("import", &["base", "cluster"]),
    ("provision", &["base"]),
    ("admin", &["base", "config", "cluster", "fs", "provision"]),
    ("mount", &["base", "cluster"]),
    ("csi", &["base", "cluster"]),
    ("csi_mounts", &["base", "cluster"]),
    ("nbd", &["base", "cluster"]),
    ("init", &["base", "config", "cluster"]),
    ("serve", &["base", "config", "init", "mount", "provision"]),
    ("bench", &["base", "config", "cluster", "init", "serve"]),
];

/// The layers of each crate, keyed by its directory name.
const LAYERED_CRATES: [(&str, Layers); 7] = [
    ("hdfs", HDFS_GATEWAY),
    ("namespace", NAMESPACE),
    ("namenode", NAMENODE),
    ("client", CLIENT),
    ("s3", S3_GATEWAY),
    ("fuse-mount", FUSE_MOUNT),
    ("cli", CLI),
];

/// The source text by module path, such as `rules/tree`. A directory maps to its `mod.rs`.
type Sources = BTreeMap<String, String>;

/// An imported module and the line number of the import.
type Import = (String, usize);

pub(crate) fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the crate is inside the workspace")
}

fn manifest(directory: &Path) -> toml::Table {
    std::fs::read_to_string(directory.join("Cargo.toml"))
        .expect("the manifest is readable")
        .parse()
        .expect("the manifest is valid TOML")
}

/// Returns the directories of all crates of the workspace.
pub(crate) fn crates() -> Vec<PathBuf> {
    let root = manifest(workspace());
    let members = root["workspace"]["members"].as_array().expect("the members are an array");
    members.iter().map(|member| workspace().join(member.as_str().expect("each member is a string"))).collect()
}

pub(crate) fn sources(crate_dir: &Path) -> Sources {
    fn collect_sources(directory: &Path, prefix: &str, sources: &mut Sources) {
        for entry in directory.read_dir().expect("the source directory is readable") {
            let path = entry.expect("the directory entry is readable").path();
            let name = path.file_stem().expect("the path has a file name").to_string_lossy().into_owned();
            if ["tests", "lib", "main"].contains(&name.as_str()) {
                continue;
            }
            let module =
                if name == "mod" { prefix.trim_end_matches('/').to_owned() } else { format!("{prefix}{name}") };
            if path.is_dir() {
                collect_sources(&path, &format!("{module}/"), sources);
            } else {
                sources.insert(module, std::fs::read_to_string(&path).expect("the source file is readable"));
            }
        }
    }
    let mut sources = Sources::new();
    collect_sources(&crate_dir.join("src"), "", &mut sources);
    sources
}

/// Returns the code of a module without comments and tests.
fn strip_comments_and_tests(text: &str) -> String {
    let text = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    text.lines().map(|line| format!("{}\n", line.split("//").next().unwrap_or_default())).collect()
}

/// Parses the use tree at the start of `text`, appends its paths to `paths`, and returns the remaining text.
fn parse_use_tree<'a>(text: &'a str, prefix: &[&'a str], paths: &mut Vec<Vec<&'a str>>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut rest) = text.strip_prefix('{') {
        loop {
            rest = parse_use_tree(rest, prefix, paths).trim_start();
            match rest.strip_prefix(',') {
                Some(next) => rest = next,
                None => return rest.strip_prefix('}').unwrap_or(rest),
            }
        }
    }
    let length = text.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(text.len());
    let (name, rest) = text.split_at(length);
    let path = [prefix, &[name]].concat();
    match rest.strip_prefix("::") {
        Some(rest) if rest.starts_with(|c: char| c.is_alphabetic() || "_{".contains(c)) => {
            parse_use_tree(rest, &path, paths)
        }
        _ => {
            paths.push(path);
            rest
        }
    }
}

/// Returns the modules of the same crate that `module` refers to.
fn imports(module: &str, sources: &Sources) -> BTreeSet<Import> {
    let code = strip_comments_and_tests(&sources[module]);
    let mut imports = BTreeSet::new();
    for root in ["crate::", "super::"] {
        for (offset, _) in code.match_indices(root) {
            // Skip the second half of `super::super::`, which is already parsed, and visibility paths.
            if code[..offset].ends_with("::") || code[..offset].ends_with("pub(in ") {
                continue;
            }
            let mut paths = Vec::new();
            parse_use_tree(&code[offset..], &[], &mut paths);
            let line = code[..offset].matches('\n').count() + 1;
            for path in paths {
                let super_count = path.iter().take_while(|name| **name == "super").count();
                let parents: Vec<&str> = module.split('/').collect();
                let base = if super_count > 0 { &parents[..parents.len().saturating_sub(super_count)] } else { &[] };
                let path = [base, &path[super_count.max(1)..]].concat();
                let candidates = (1..=path.len()).rev().map(|length| path[..length].join("/"));
                imports.extend(candidates.into_iter().find(|name| sources.contains_key(name)).map(|name| (name, line)));
            }
        }
    }
    imports.retain(|(name, _)| name != module);
    imports
}

fn top_level(module: &str) -> &str {
    module.split('/').next().unwrap_or_default()
}

fn layer(layers: Layers, module: &str) -> Option<(&'static str, &'static [&'static str])> {
    layers.iter().copied().find(|(layer, _)| *layer == top_level(module))
}

fn format_import(module: &str, (name, line): &Import) -> String {
    format!("src/{module}.rs:{line} uses {name}")
}

/// Returns all layer violations and the first cycle, with file and line.
fn violations(layers: Layers, sources: &Sources) -> Vec<String> {
    // A module that only lists the modules of its layer would hide their cycles behind its re-exports.
    let is_index = |module: &str| {
        layer(layers, module).is_some_and(|(own_layer, _)| own_layer == module)
            && !strip_comments_and_tests(&sources[module]).contains("fn ")
    };
    let mut problems = Vec::new();
    let graph: BTreeMap<&str, BTreeSet<Import>> =
        sources.keys().map(|module| (module.as_str(), imports(module, sources))).collect();
    for (module, imports) in &graph {
        let Some((own_layer, allowed_layers)) = layer(layers, module).filter(|_| !is_index(module)) else { continue };
        for import in imports {
            let target_layer = top_level(&import.0);
            if target_layer == own_layer && is_index(&import.0) {
                problems.push(format!("{}: name the module", format_import(module, import)));
            } else if target_layer != own_layer && !allowed_layers.contains(&target_layer) {
                problems.push(format!("{}, which is above it", format_import(module, import)));
            }
        }
    }
    let imports = graph.iter().flat_map(|(module, imports)| imports.iter().map(move |import| (*module, import)));
    let file_imports = imports.clone().filter(|(module, _)| !is_index(module)).collect();
    // A module reaches its children without `crate::` or `super::`, so a cycle through them shows only between it and its siblings.
    let cycle_at = |depth: usize| {
        let are_siblings = |(module, (name, _)): &(&str, &Import)| {
            ancestor(module, depth - 1) == ancestor(name, depth - 1) && depth_of(module).min(depth_of(name)) >= depth
        };
        find_cycle(imports.clone().filter(are_siblings).collect(), &|module| ancestor(module, depth))
    };
    let max_depth = sources.keys().map(|module| depth_of(module)).max().unwrap_or(0);
    problems.extend(find_cycle(file_imports, &|module| module).or_else(|| (1..=max_depth).find_map(cycle_at)));
    problems
}

fn depth_of(module: &str) -> usize {
    module.split('/').count()
}

/// Returns the first `depth` names of a module's path.
fn ancestor(module: &str, depth: usize) -> &str {
    let Some(index) = depth.checked_sub(1) else { return "" };
    module.match_indices('/').nth(index).map_or(module, |(end, _)| &module[..end])
}

/// Describes a cycle in the graph of imports, in which `node` maps each module to its node.
fn find_cycle(mut imports: Vec<(&str, &Import)>, node: &dyn Fn(&str) -> &str) -> Option<String> {
    imports.retain(|(module, (name, _))| node(module) != node(name));
    // An import of a node that has no imports left is in no cycle.
    loop {
        let importers: BTreeSet<&str> = imports.iter().map(|(module, _)| node(module)).collect();
        let previous_count = imports.len();
        imports.retain(|(_, (name, _))| importers.contains(node(name)));
        if imports.len() == previous_count {
            break;
        }
    }
    let mut current = node(imports.first()?.0);
    let mut path: Vec<(&str, &Import)> = Vec::new();
    while !path.iter().any(|(module, _)| node(module) == current) {
        let (module, import) =
            *imports.iter().find(|(module, _)| node(module) == current).expect("every remaining node has an import");
        path.push((module, import));
        current = node(&import.0);
    }
    let edges = path
        .iter()
        .skip_while(|(module, _)| node(module) != current)
        .map(|(module, import)| format_import(module, import));
    Some(format!("a cycle: {}", edges.collect::<Vec<_>>().join(", ")))
}

#[test]
fn libraries_use_no_crate_above_them() {
    let root = manifest(workspace());
    let is_library = |path: &str| path.starts_with("libs/");
    let mut problems = Vec::new();
    for library in crates().into_iter().filter(|path| path.starts_with(workspace().join("libs"))) {
        let library_manifest = manifest(&library);
        let tables = ["dependencies", "dev-dependencies", "build-dependencies"];
        let tables = tables.into_iter().filter_map(|table| library_manifest.get(table)?.as_table());
        for (name, dependency) in tables.flatten() {
            let workspace_dependency = root["workspace"]["dependencies"].get(name);
            let path = workspace_dependency.unwrap_or(dependency).get("path").and_then(toml::Value::as_str);
            if path.is_some_and(|path| !is_library(path)) {
                problems.push(format!("{} uses {name}", library.display()));
            }
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn architecture_lists_the_dependencies_of_every_crate() {
    let root = manifest(workspace());
    let page = std::fs::read_to_string(workspace().join("ARCHITECTURE.md")).expect("the page is readable");
    let mut problems = Vec::new();
    for path in crates() {
        let name = path.strip_prefix(workspace()).expect("a crate is in the workspace").display().to_string();
        let row = page.lines().find(|line| line.starts_with(&format!("| `{name}/` |")));
        let column = row.and_then(|row| row.rsplit('|').nth(1));
        let listed: Option<Vec<&str>> = column.map(|column| column.split('`').skip(1).step_by(2).collect());
        let crate_manifest = manifest(&path);
        let dependencies = crate_manifest.get("dependencies").and_then(toml::Value::as_table).into_iter().flatten();
        let is_own = |(name, dependency): &(&String, &toml::Value)| {
            let declaration = root["workspace"]["dependencies"].get(name).unwrap_or(dependency);
            // Most crates use `nonpoison`, so the table omits it.
            declaration.get("path").is_some() && *name != "nonpoison"
        };
        let used: Vec<&str> = dependencies.filter(is_own).map(|(name, _)| name.as_str()).collect();
        if listed.as_ref() != Some(&used) {
            problems.push(format!("{name} uses {used:?}, and ARCHITECTURE.md lists {listed:?}"));
        }
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn cycle_through_a_child_module_is_found() {
    let texts = [
        ("datanodes", "mod racks;\nuse racks::Racks;"),
        ("datanodes/racks", "use crate::wire::MAX_LABEL;"),
        ("wire", "mod reply;"),
        ("wire/reply", "use crate::datanodes::Datanodes;"),
    ];
    let sources = texts.map(|(module, text)| (module.to_owned(), text.to_owned())).into();
    assert_eq!(
        violations(&[], &sources),
        ["a cycle: src/datanodes/racks.rs:1 uses wire, src/wire/reply.rs:1 uses datanodes"]
    );
}

#[test]
fn cycle_between_nested_siblings_is_found() {
    let texts = [
        ("tasks", "mod coding;\nmod repair;"),
        ("tasks/coding", "use super::repair::describe;"),
        ("tasks/repair", "mod stripes;"),
        ("tasks/repair/stripes", "use crate::tasks::coding::pause;"),
    ];
    let sources = texts.map(|(module, text)| (module.to_owned(), text.to_owned())).into();
    assert_eq!(
        violations(&[], &sources),
        ["a cycle: src/tasks/coding.rs:1 uses tasks/repair, src/tasks/repair/stripes.rs:1 uses tasks/coding"]
    );
}

#[test]
fn crates_follow_their_layers_and_have_no_cycles() {
    let mut problems = Vec::new();
    for crate_dir in crates() {
        let name = crate_dir.file_name().expect("the path has a file name").to_string_lossy();
        let layers = LAYERED_CRATES
            .into_iter()
            .find(|(crate_name, _)| *crate_name == name)
            .map_or(&[][..], |(_, layers)| layers);
        let crate_violations = violations(layers, &sources(&crate_dir));
        problems.extend(crate_violations.iter().map(|violation| format!("{name}: {violation}")));
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn upward_import_and_cycle_are_found() {
    let check = |texts: &[(&str, &str)]| {
        violations(NAMESPACE, &texts.iter().map(|(module, text)| ((*module).to_owned(), (*text).to_owned())).collect())
    };
    let model = ("model", "pub mod key;");
    let key = ("model/key", "//! As crate::rules::tree has it.\nuse types::InodeId;");
    let tree =
        ("rules/tree", "use crate::model::{\n    Row,\n    key::{self, Range},\n};\nuse crate::rules::home::Home;");
    let home = ("rules/home", "fn at() -> crate::model::Row {}");
    assert_eq!(check(&[model, key, tree, home]), Vec::<String>::new());
    let upward = ("model/key", "use std::fmt;\nuse crate::rules::{tree, home};");
    assert_eq!(
        check(&[model, upward, tree, home]),
        [
            "src/model/key.rs:2 uses rules/home, which is above it",
            "src/model/key.rs:2 uses rules/tree, which is above it",
            "a cycle: src/model/key.rs:2 uses rules/tree, src/rules/tree.rs:1 uses model/key",
        ]
    );
    let cyclic = ("rules/home", "\nuse super::tree;");
    assert_eq!(
        check(&[model, key, tree, cyclic]),
        ["a cycle: src/rules/home.rs:2 uses rules/tree, src/rules/tree.rs:5 uses rules/home"]
    );
}
