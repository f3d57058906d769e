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
    ("snapshot_copy", &["model", "metadata", "client", "files", "objects"]),
    ("admin", &["model", "metadata", "client"]),
    ("health", &["model", "client", "files", "admin"]),
];

const S3_GATEWAY: Layers = &[
    ("protocol", &[]),
    ("auth", &["protocol"]),
    ("operations", &["protocol", "auth"]),
    ("http", &["protocol", "auth", "settings"]),
    ("service", &["protocol", "auth", "operations"]),
];

const HDFS_GATEWAY: Layers = &[
    ("protocol", &[]),
    ("identity", &["protocol", "settings"]),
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
    ("mirror", &["base", "cluster", "copy"]),
    ("admin", &["base", "config", "cluster", "fs"]),
    ("mount", &["base", "cluster"]),
    ("csi", &["base", "cluster"]),
    ("csi_mounts", &["base", "cluster"]),
    ("nbd", &["base", "cluster"]),
    ("init", &["base", "config", "cluster"]),
    ("serve", &["base", "config", "init", "mount"]),
    ("bench", &["base", "config", "cluster", "init", "serve"]),
];

/// By the name of the directory.
const LAYERED_CRATES: [(&str, Layers); 7] = [
    ("hdfs", HDFS_GATEWAY),
    ("namespace", NAMESPACE),
    ("namenode", NAMENODE),
    ("client", CLIENT),
    ("s3", S3_GATEWAY),
    ("fuse-mount", FUSE_MOUNT),
    ("cli", CLI),
];

/// The text of each module by its path, such as `rules/tree`; that of a folder is its `mod.rs`.
type Sources = BTreeMap<String, String>;

/// An import: the module, and the line.
type Import = (String, usize);

fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace")
}

fn manifest(directory: &Path) -> toml::Table {
    std::fs::read_to_string(directory.join("Cargo.toml")).expect("readable").parse().expect("TOML")
}

/// Returns the directories of all crates of the workspace.
fn crates() -> Vec<PathBuf> {
    let root = manifest(workspace());
    let members = root["workspace"]["members"].as_array().expect("a list");
    members.iter().map(|member| workspace().join(member.as_str().expect("a path"))).collect()
}

fn sources(crate_dir: &Path) -> Sources {
    fn read(folder: &Path, prefix: &str, sources: &mut Sources) {
        for entry in folder.read_dir().expect("a folder of the sources") {
            let path = entry.expect("an entry").path();
            let name = path.file_stem().expect("a name").to_string_lossy().into_owned();
            if ["tests", "lib", "main"].contains(&name.as_str()) {
                continue;
            }
            let module =
                if name == "mod" { prefix.trim_end_matches('/').to_owned() } else { format!("{prefix}{name}") };
            if path.is_dir() {
                read(&path, &format!("{module}/"), sources);
            } else {
                sources.insert(module, std::fs::read_to_string(&path).expect("a text"));
            }
        }
    }
    let mut sources = Sources::new();
    read(&crate_dir.join("src"), "", &mut sources);
    sources
}

/// The code of a module, without comments and without its tests.
fn code(text: &str) -> String {
    let text = text.split("#[cfg(test)]\nmod tests").next().unwrap_or_default();
    text.lines().map(|line| format!("{}\n", line.split("//").next().unwrap_or_default())).collect()
}

/// Adds the paths that begin at the start of `text`, where braces hold several. Gives what follows them.
fn paths<'a>(text: &'a str, before: &[&'a str], found: &mut Vec<Vec<&'a str>>) -> &'a str {
    let text = text.trim_start();
    if let Some(mut rest) = text.strip_prefix('{') {
        loop {
            rest = paths(rest, before, found).trim_start();
            match rest.strip_prefix(',') {
                Some(next) => rest = next,
                None => return rest.strip_prefix('}').unwrap_or(rest),
            }
        }
    }
    let length = text.find(|letter: char| !(letter.is_alphanumeric() || letter == '_')).unwrap_or(text.len());
    let (name, rest) = text.split_at(length);
    let path = [before, &[name]].concat();
    match rest.strip_prefix("::") {
        Some(rest) if rest.starts_with(|letter: char| letter.is_alphabetic() || "_{".contains(letter)) => {
            paths(rest, &path, found)
        }
        _ => {
            found.push(path);
            rest
        }
    }
}

/// Every module of this crate that a module names.
fn imports(module: &str, sources: &Sources) -> BTreeSet<Import> {
    let code = code(&sources[module]);
    let mut imports = BTreeSet::new();
    for root in ["crate::", "super::"] {
        for (at, _) in code.match_indices(root) {
            // The rest of `super::super::` was met with its beginning, and a visibility is not an import.
            if code[..at].ends_with("::") || code[..at].ends_with("pub(in ") {
                continue;
            }
            let mut found = Vec::new();
            paths(&code[at..], &[], &mut found);
            let line = code[..at].matches('\n').count() + 1;
            for path in found {
                let ups = path.iter().take_while(|name| **name == "super").count();
                let parents: Vec<&str> = module.split('/').collect();
                let base = if ups > 0 { &parents[..parents.len().saturating_sub(ups)] } else { &[] };
                let path = [base, &path[ups.max(1)..]].concat();
                let named = (1..=path.len()).rev().map(|length| path[..length].join("/"));
                imports.extend(named.into_iter().find(|name| sources.contains_key(name)).map(|name| (name, line)));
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

fn show(module: &str, (name, line): &Import) -> String {
    format!("src/{module}.rs:{line} uses {name}")
}

/// What breaks the rules, with file and line.
fn violations(layers: Layers, sources: &Sources) -> Vec<String> {
    // A module that only lists the modules of its layer would hide their cycles behind its re-exports.
    let is_index = |module: &str| {
        layer(layers, module).is_some_and(|(own, _)| own == module) && !code(&sources[module]).contains("fn ")
    };
    let mut found = Vec::new();
    let graph: BTreeMap<&str, BTreeSet<Import>> =
        sources.keys().map(|module| (module.as_str(), imports(module, sources))).collect();
    for (module, imports) in &graph {
        let Some((own, below)) = layer(layers, module).filter(|_| !is_index(module)) else { continue };
        for import in imports {
            let other = top_level(&import.0);
            if other == own && is_index(&import.0) {
                found.push(format!("{}: name the module", show(module, import)));
            } else if other != own && !below.contains(&other) {
                found.push(format!("{}, which is above it", show(module, import)));
            }
        }
    }
    let imports = graph.iter().flat_map(|(module, imports)| imports.iter().map(move |import| (*module, import)));
    let between_files = imports.clone().filter(|(module, _)| !is_index(module)).collect();
    // A module reaches its children without `crate::` or `super::`, so a cycle through them shows only between top-level modules.
    found.extend(cycle(between_files, |module| module).or_else(|| cycle(imports.collect(), top_level)));
    found
}

/// Describes a cycle in the graph of imports, in which `node` maps each module to its node.
fn cycle(mut imports: Vec<(&str, &Import)>, node: fn(&str) -> &str) -> Option<String> {
    imports.retain(|(module, (name, _))| node(module) != node(name));
    // An import of a node that has no imports left is in no cycle.
    loop {
        let importers: BTreeSet<&str> = imports.iter().map(|(module, _)| node(module)).collect();
        let before = imports.len();
        imports.retain(|(_, (name, _))| importers.contains(node(name)));
        if imports.len() == before {
            break;
        }
    }
    let mut at = node(imports.first()?.0);
    let mut path: Vec<(&str, &Import)> = Vec::new();
    while !path.iter().any(|(module, _)| node(module) == at) {
        let (module, import) = *imports.iter().find(|(module, _)| node(module) == at).expect("kept above");
        path.push((module, import));
        at = node(&import.0);
    }
    let steps = path.iter().skip_while(|(module, _)| node(module) != at).map(|(module, import)| show(module, import));
    Some(format!("a cycle: {}", steps.collect::<Vec<_>>().join(", ")))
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
        for (name, own) in tables.flatten() {
            let shared = root["workspace"]["dependencies"].get(name);
            let path = shared.unwrap_or(own).get("path").and_then(toml::Value::as_str);
            if path.is_some_and(|path| !is_library(path)) {
                problems.push(format!("{} uses {name}", library.display()));
            }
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
fn crates_follow_their_layers_and_have_no_cycles() {
    let mut problems = Vec::new();
    for crate_dir in crates() {
        let name = crate_dir.file_name().expect("a name").to_string_lossy();
        let layers =
            LAYERED_CRATES.into_iter().find(|(layered, _)| *layered == name).map_or(&[][..], |(_, layers)| layers);
        let found = violations(layers, &sources(&crate_dir));
        problems.extend(found.iter().map(|violation| format!("{name}: {violation}")));
    }
    assert!(problems.is_empty(), "{}", problems.join("\n"));
}

#[test]
fn upward_import_and_cycle_are_found() {
    let found = |texts: &[(&str, &str)]| {
        violations(NAMESPACE, &texts.iter().map(|(module, text)| ((*module).to_owned(), (*text).to_owned())).collect())
    };
    let model = ("model", "pub mod key;");
    let key = ("model/key", "//! As crate::rules::tree has it.\nuse types::InodeId;");
    let tree =
        ("rules/tree", "use crate::model::{\n    Row,\n    key::{self, Range},\n};\nuse crate::rules::home::Home;");
    let home = ("rules/home", "fn at() -> crate::model::Row {}");
    assert_eq!(found(&[model, key, tree, home]), Vec::<String>::new());
    let up = ("model/key", "use std::fmt;\nuse crate::rules::{tree, home};");
    assert_eq!(
        found(&[model, up, tree, home]),
        [
            "src/model/key.rs:2 uses rules/home, which is above it",
            "src/model/key.rs:2 uses rules/tree, which is above it",
            "a cycle: src/model/key.rs:2 uses rules/tree, src/rules/tree.rs:1 uses model/key",
        ]
    );
    let back = ("rules/home", "\nuse super::tree;");
    assert_eq!(
        found(&[model, key, tree, back]),
        ["a cycle: src/rules/home.rs:2 uses rules/tree, src/rules/tree.rs:5 uses rules/home"]
    );
}
