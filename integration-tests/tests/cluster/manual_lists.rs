//! Compares the lists in the manual with their declarations in the source, in both directions.
//!
//! A running cluster cannot provide these lists: it exports a labelled metric only after its first sample, and reports a
//! cause only during its fault. The unit tests of `cli` cover the commands and the settings of each role.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use walkdir::WalkDir;

type Names = BTreeSet<String>;

/// The prefix of each group of metrics, and the directories that register them.
const METRIC_SOURCES: [(&str, &[&str]); 5] = [
    ("ashlar_namenode", &["namenode/src", "libs/telemetry/src"]),
    ("ashlar_datanode", &["datanode/src", "libs/telemetry/src"]),
    ("ashlar_http", &["libs/http-listener/src"]),
    ("ashlar_s3", &["gateways/s3/src", "libs/http-listener/src"]),
    ("ashlar_hdfs", &["gateways/hdfs/src", "libs/http-listener/src"]),
];

/// The prefix, the file, the table and the labels of each group of usage metrics.
const USAGE_SOURCES: [(&str, &str, &str, &[&str]); 4] = [
    ("ashlar_namenode", "namenode/src/usage.rs", "const COUNTERS", &["user", "bucket"]),
    ("ashlar_namenode", "namenode/src/metrics/stored.rs", "const GAUGES", &["bucket", "directory"]),
    ("ashlar_s3", "gateways/s3/src/http/metrics.rs", "const USAGE_COUNTERS", &["user", "bucket"]),
    ("ashlar_hdfs", "gateways/hdfs/src/metrics.rs", "const USAGE_COUNTERS", &["user"]),
];

fn repository_path(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path)
}

fn read(path: &str) -> Result<String> {
    fs::read_to_string(repository_path(path)).with_context(|| path.to_owned())
}

/// Returns the relative path and the code of each source file below a directory, without unit tests.
fn sources(directory: &str) -> Result<Vec<(String, String)>> {
    let root = repository_path(directory);
    let mut files = Vec::new();
    for entry in WalkDir::new(&root) {
        let path = entry?.into_path();
        let name = path.strip_prefix(&root)?.display().to_string();
        if path.extension().is_some_and(|extension| extension == "rs") && !name.contains("tests") {
            files.push((name, text_before(&fs::read_to_string(path)?, "\nmod tests {").to_owned()));
        }
    }
    Ok(files)
}

fn text_before<'a>(text: &'a str, end: &str) -> &'a str {
    text.split_once(end).map_or(text, |(head, _)| head)
}

/// Returns the text from the first `start` to the next `end`, or to the end of the text.
fn text_between<'a>(text: &'a str, start: &str, end: &str) -> Result<&'a str> {
    let (_, rest) = text.split_once(start).with_context(|| format!("{start:?} not found"))?;
    Ok(text_before(rest, end))
}

/// Returns the parts of a text that are enclosed in `quote`.
fn quoted_spans(text: &str, quote: char) -> impl Iterator<Item = &str> {
    text.split(quote).skip(1).step_by(2)
}

/// Returns the code spans in the first column of all tables in a text.
fn row_names(text: &str) -> impl Iterator<Item = &str> {
    text.lines().filter_map(|line| line.strip_prefix("| ")).flat_map(|row| quoted_spans(text_before(row, " |"), '`'))
}

fn names<'a>(items: impl Iterator<Item = &'a str>) -> Names {
    items.map(str::to_owned).collect()
}

/// Returns the variants of an enum, each followed by its stored number if it has one.
fn variants(source: &str, name: &str) -> Result<Names> {
    let body = text_between(source, &format!("enum {name} {{"), "\n}")?;
    let mut variants = Names::new();
    let mut number = None;
    for line in body.lines().filter_map(|line| line.strip_prefix("    ")) {
        if let Some(attribute) = line.strip_prefix("#[n(") {
            number = Some(text_before(attribute, ")"));
        } else if line.starts_with(char::is_uppercase) {
            let variant: String = line.chars().take_while(char::is_ascii_alphanumeric).collect();
            variants.insert(match number.take() {
                Some(number) => format!("{variant} {number}"),
                None => variant,
            });
        }
    }
    Ok(variants)
}

/// Returns the fields of the first struct in a file that has the field `member`.
fn fields(path: &str, member: &str) -> Result<Names> {
    let source = read(path)?;
    let mut structs = source.split(" struct ").skip(1).map(|rest| {
        let lines = text_before(rest, "\n}").lines().filter(|line| line.starts_with("    pub"));
        names(lines.filter_map(|line| text_before(line, ":").rsplit(' ').next()))
    });
    structs.find(|fields| fields.contains(member)).with_context(|| format!("{path} has no field {member}"))
}

fn kebab_case(name: &str) -> String {
    let mut result = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !result.is_empty() {
            result.push('-');
        }
        result.push(letter.to_ascii_lowercase());
    }
    result
}

fn compare(documented: &Names, declared: &Names) -> Result<()> {
    ensure!(!declared.is_empty(), "no declarations found");
    let missing = declared - documented;
    let unknown = documented - declared;
    ensure!(documented == declared, "missing from the manual: {missing:?}; only in the manual: {unknown:?}");
    Ok(())
}

fn registered_metrics() -> Result<Names> {
    let mut metrics = Names::new();
    for (prefix, directories) in METRIC_SOURCES {
        for directory in directories {
            for (_, code) in sources(directory)? {
                let calls = code.split(".register(").skip(1).chain(code.split(".encode_descriptor(").skip(1));
                let literals = calls.filter_map(|arguments| arguments.trim_start().strip_prefix('"'));
                metrics.extend(literals.map(|literal| format!("{prefix}_{}", text_before(literal, "\""))));
            }
        }
    }
    // The names of the usage metrics are joined from a label and a row of a table.
    for (prefix, path, table, labels) in USAGE_SOURCES {
        let source = read(path)?;
        let rows = text_between(&source, table, "\n];")?.split("\n    (\"").skip(1).map(|row| text_before(row, "\""));
        metrics.extend(rows.flat_map(|name| labels.iter().map(move |label| format!("{prefix}_usage_{label}_{name}"))));
    }
    // The names of the health metrics are formatted with their subject.
    for (_, code) in sources("gateways/web/src")? {
        for template in code.split("format!(\"ashlar_{").skip(1) {
            let suffix = text_between(template, "}", "\"")?;
            metrics.extend(["cluster", "datanode"].map(|subject| format!("ashlar_{subject}{suffix}")));
        }
    }
    Ok(metrics)
}

#[test]
fn manual_lists_every_metric() -> Result<()> {
    let page = read("docs/operations/monitoring.md")?;
    let mut documented = Names::new();
    let mut role = "";
    for span in row_names(text_between(&page, "## Metrics\n", "\n## ")?) {
        // The encoder appends `_total` to the registered name of a counter.
        let name = text_before(span, "{").trim_end_matches("_total");
        if let Some(suffix) = name.strip_prefix("..") {
            documented.insert(format!("ashlar_{role}{suffix}"));
        } else {
            role = text_between(name, "ashlar_", "_")?;
            documented.insert(name.to_owned());
        }
    }
    compare(&documented, &registered_metrics()?)
}

#[test]
fn manual_lists_every_cause() -> Result<()> {
    let source = read("client/src/health/finding.rs")?;
    let declared = variants(&source, "Cause")?.iter().map(|variant| kebab_case(variant)).collect();
    let page = read("docs/operations/cli-json.md")?;
    compare(&names(quoted_spans(text_between(&page, "| area | causes |", "\n\n")?, '`')), &declared)
}

#[test]
fn runbook_has_a_section_for_every_cause() -> Result<()> {
    let source = read("client/src/health/finding.rs")?;
    let mut expected = names(quoted_spans(text_between(&source, "fn name(", "\n    }")?, '"'));
    // These sections describe special cases of a cause, or an error or an alert that is not a finding.
    let special_cases = [
        "unhealthy cluster",
        "gateway down",
        "gateway errors",
        "late scrub",
        "old queue",
        "lost audit lines",
        "stuck journal",
        "lost flush",
        "full quota",
        "nearly full quota",
        "slow requests",
        "expired cursor",
        "stripes in maintenance",
        "crowded stripes",
        "lost data",
        "lost data in a snapshot",
        "old data on a mount",
        "volumes of pods hang",
    ];
    expected.extend(special_cases.map(str::to_owned));
    let page = read("docs/operations/runbook.md")?.to_lowercase();
    compare(&names(page.lines().filter_map(|line| line.strip_prefix("### "))), &expected)
}

#[test]
fn every_alert_leads_to_a_complete_section_of_the_runbook() -> Result<()> {
    let page = read("docs/operations/runbook.md")?;
    let rules = read("docs/operations/alerts.yml")?;
    let mut alerts = Names::new();
    for rule in rules.split("- alert: ").skip(1) {
        let alert = text_before(rule, "\n");
        let anchor = text_between(rule, "runbook_url: runbook.md#", "\n").context(alert.to_owned())?;
        let has_anchor = |section: &&str| text_before(section, "\n").to_lowercase().replace(' ', "-") == anchor;
        let section = page.split("\n### ").find(has_anchor).with_context(|| format!("{alert}: no section {anchor}"))?;
        for part in ["**Symptom.** ", "**Risk.** ", "**Steps.**\n\n1. ", "**Success.** "] {
            ensure!(text_before(section, "\n## ").contains(part), "{anchor} lacks {part:?}");
        }
        let is_its_row = |row: &str| row.contains(alert) && row.ends_with(&format!("(#{anchor}) |"));
        ensure!(page.lines().any(is_its_row), "the table does not lead from {alert} to {anchor}");
        alerts.insert(alert.to_owned());
    }
    let rows = page.lines().filter_map(|line| line.strip_prefix("| ")).filter(|row| row.starts_with("Ashlar"));
    compare(&names(rows.flat_map(|row| text_before(row, " |").split(", "))), &alerts)
}

#[test]
fn manual_lists_every_exit_code() -> Result<()> {
    let source = read("cli/src/base/exit.rs")?;
    let arms = text_between(&source, "fn code(", "\n    }")?.split("=> ").skip(1);
    let page = read("docs/operations/cli.md")?;
    let rows = text_between(&page, "| code | meaning |", "\n\n")?.lines().filter_map(|line| line.strip_prefix("| "));
    compare(&names(rows.map(|row| text_before(row, " "))), &names(arms.map(|arm| text_before(arm, ","))))
}

#[test]
fn manual_lists_every_command_that_exits_with_3() -> Result<()> {
    let mut declared = Names::new();
    for (path, code) in sources("cli/src")? {
        if code.contains("::Unhealthy") && !path.starts_with("base/") {
            // Modules are named after their commands; only `prepare` is nested in another one.
            let module = text_before(&path, ".").trim_start_matches("init/").trim_end_matches("/mod").replace('_', "-");
            declared.insert(module.split('/').take(2).collect::<Vec<_>>().join(" "));
        }
    }
    let page = read("docs/operations/cli.md")?;
    let commands = row_names(text_between(&page, "| exits with 3 if |", "\n\n")?);
    compare(&commands.map(|command| command.split(' ').take(2).collect::<Vec<_>>().join(" ")).collect(), &declared)
}

#[test]
fn manual_lists_every_shared_setting() -> Result<()> {
    let page = read("docs/operations/configuration.md")?;
    let keys = |heading| text_between(&page, heading, "\n## ").map(|section| names(row_names(section)));
    compare(&keys("## `[http]`")?, &fields("gateways/web/src/settings.rs", "listen")?)?;
    compare(&keys("## `[log]`")?, &fields("cli/src/config/mod.rs", "level")?)?;
    compare(&keys("## `[credentials]`")?, &fields("client-config/src/credentials.rs", "key_file")?)?;
    let mut top_level = keys("## All files")?;
    top_level.extend(names(page.lines().filter_map(|line| line.strip_prefix("## `[")?.strip_suffix("]`"))));
    compare(&top_level, &fields("cli/src/config/mod.rs", "cluster")?)
}

#[test]
fn manual_lists_every_background_task() -> Result<()> {
    let source = read("namespace/src/model/background_task.rs")?;
    let declared = names(quoted_spans(text_between(&source, "fn name(", "\n    }")?, '"'));
    let page = read("docs/operations/cli-admin.md")?;
    compare(&names(quoted_spans(text_between(&page, "*background tasks*:", ".")?, '`')), &declared)
}

#[test]
fn log_format_lists_every_variant() -> Result<()> {
    let page = read("docs/formats/log.md")?;
    for row in text_between(&page, "| variants |\n|---|---|---|\n", "\n\n")?.lines() {
        let name = text_between(row, "`", "`")?;
        let source = read(text_between(row, "(../../", ")")?)?;
        let documented = names(text_between(row, "` | ", " |")?.split(", "));
        compare(&documented, &variants(&source, name)?).with_context(|| name.to_owned())?;
    }
    Ok(())
}

#[test]
fn state_format_lists_every_job_plan() -> Result<()> {
    let source = read("namespace/src/model/job.rs")?;
    let declared = variants(&source, "JobPlan")?.iter().map(|variant| kebab_case(variant).replace('-', " ")).collect();
    let page = read("docs/formats/state.md")?;
    let plans = text_between(&page, "| `plan` | variant ", " |")?.split("`, ").filter_map(|plan| plan.split_once(": "));
    compare(&plans.map(|(number, plan)| format!("{} {number}", text_before(plan, " `"))).collect(), &declared)
}

#[test]
fn each_invariant_names_tests_that_exist() -> Result<()> {
    let mut code = String::new();
    for entry in WalkDir::new(repository_path("")).into_iter().filter_entry(|entry| entry.file_name() != "target") {
        let path = entry?.into_path();
        if path.extension().is_some_and(|extension| extension == "rs" || extension == "py") {
            code += &fs::read_to_string(path)?;
        }
    }
    let page = read("ARCHITECTURE.md")?;
    let section = text_between(&page, "## What never happens", "\n## ")?;
    let invariants = section.lines().filter(|line| line.starts_with(|first: char| first.is_ascii_digit())).count();
    let lists: Vec<&str> = section.lines().filter(|line| line.trim_start().starts_with("Test")).collect();
    ensure!(lists.len() == invariants, "{invariants} invariants have {} lists of tests", lists.len());
    for name in lists.into_iter().flat_map(|list| quoted_spans(list, '`')) {
        let is_defined = ["fn", "def"].iter().any(|keyword| code.contains(&format!("{keyword} {name}(")));
        ensure!(is_defined, "there is no test {name}");
    }
    Ok(())
}
