//! Every command, option, argument and value in the help of a release is still accepted with the same meaning.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
use integration_tests::{Release, binary};

/// The interface of one command that scripts may use.
#[derive(Debug, Default)]
struct CommandInterface {
    options: Vec<HelpEntry>,
    arguments: Vec<HelpEntry>,
    /// Options that must be given.
    required: BTreeSet<String>,
}

/// An option with all its names, or an argument.
#[derive(Debug, Default, PartialEq)]
struct HelpEntry {
    names: BTreeSet<String>,
    takes_value: bool,
    is_required: bool,
    is_repeatable: bool,
    values: BTreeSet<String>,
    /// The environment variable that sets the option.
    variable: Option<String>,
    /// The default value. `None` if there is none, or if the help describes it in prose.
    default: Option<String>,
}

impl HelpEntry {
    /// Parses the lines of one option or argument: its names and values, at least two blanks, its description.
    fn parse(lines: &[&str]) -> Self {
        let (first, rest) = lines.split_first().expect("an entry has a line");
        let synopsis = first.trim().split("  ").next().unwrap_or_default();
        let names = synopsis.split([' ', ',', '[', '=']).filter(|word| word.starts_with('-'));
        let text = rest.iter().fold((*first).to_owned(), |text, line| text + " " + line.trim());
        let annotation = |kind: &str| Some(text.split_once(kind)?.1.split(']').next()?.trim());
        let listed_values = rest.iter().filter_map(|line| Some(line.trim().strip_prefix("- ")?.split_once(':')?.0));
        let values = annotation("[possible values:").unwrap_or_default().split(',').map(str::trim);
        Self {
            names: names.map(str::to_owned).collect(),
            takes_value: synopsis.starts_with('-') && synopsis.contains('<'),
            is_required: synopsis.starts_with('<'),
            is_repeatable: synopsis.ends_with("..."),
            values: values.chain(listed_values).filter(|value| !value.is_empty()).map(str::to_owned).collect(),
            variable: annotation("[env:").map(|text| text.split('=').next().unwrap_or_default().to_owned()),
            default: annotation("[default:").filter(|text| !text.contains(' ')).map(str::to_owned),
        }
    }

    fn name(&self) -> &str {
        self.names.iter().next().map_or("an argument", String::as_str)
    }

    /// Lists the differences that would break a script. Names and values are checked separately, because they may be
    /// hidden aliases.
    fn changes(&self, current: &Self) -> Vec<String> {
        let mut changes = Vec::new();
        if self.takes_value != current.takes_value {
            changes.push(format!("whether {} takes a value", self.name()));
        }
        if self.is_repeatable && !current.is_repeatable {
            changes.push(format!("that {} can be repeated", self.name()));
        }
        if current.is_required && !self.is_required {
            changes.push(format!("that {} can be left out", self.name()));
        }
        if self.variable.is_some() && self.variable != current.variable {
            changes.push(format!("the variable {:?} of {}", self.variable, self.name()));
        }
        if self.default.is_some() && current.default.is_some() && self.default != current.default {
            changes.push(format!("the default {:?} of {}", self.default, self.name()));
        }
        changes
    }
}

impl CommandInterface {
    fn parse(help: &str) -> Self {
        let mut interface = Self::default();
        let usage = help.split("Usage:").nth(1).and_then(|text| text.split("\n\n").next()).unwrap_or_default();
        interface.required =
            usage.split_whitespace().filter(|word| word.starts_with("--")).map(str::to_owned).collect();
        let mut entry = Vec::new();
        let mut is_argument = false;
        for line in help.lines() {
            let indent = line.len() - line.trim_start().len();
            let starts_entry = matches!(indent, 2 | 6) && line.trim_start().starts_with(['-', '<', '[']);
            // A description has blank lines, and is indented further.
            if starts_entry || indent == 0 && !line.is_empty() {
                interface.add(&entry, is_argument);
                entry.clear();
            }
            if starts_entry {
                is_argument = !line.trim_start().starts_with('-');
            }
            if starts_entry || !entry.is_empty() {
                entry.push(line);
            }
        }
        interface.add(&entry, is_argument);
        interface
    }

    fn add(&mut self, lines: &[&str], is_argument: bool) {
        if !lines.is_empty() {
            let entries = if is_argument { &mut self.arguments } else { &mut self.options };
            entries.push(HelpEntry::parse(lines));
        }
    }
}

/// One command of this version.
struct CommandUnderTest<'a> {
    program: &'a Path,
    words: &'a [&'a str],
}

impl CommandUnderTest<'_> {
    fn help(&self, arguments: &[&str]) -> Result<Output> {
        // Use the terminal width with which the release's help was recorded.
        Ok(Command::new(self.program).args(self.words).args(arguments).arg("--help").env("COLUMNS", "110").output()?)
    }

    /// Returns whether the parser rejects `words` with `reason`. This detects aliases, which the help does not list.
    fn refuses(&self, words: &[&str], reason: &str) -> Result<bool> {
        Ok(String::from_utf8(self.help(words)?.stderr)?.contains(reason))
    }

    /// Lists the parts of the released interface that this version no longer supports.
    fn removed_features(&self, released: &CommandInterface) -> Result<Vec<String>> {
        let output = self.help(&[])?;
        if !output.status.success() {
            return Ok(vec!["the command".to_owned()]);
        }
        let current = CommandInterface::parse(&String::from_utf8(output.stdout)?);
        let mut regressions = Vec::new();
        for expected in &released.options {
            for name in &expected.names {
                if !current.options.iter().any(|option| option.names.contains(name))
                    && self.refuses(&[name.as_str()], "unexpected argument")?
                {
                    regressions.push(name.clone());
                }
            }
            let mut candidates = current.options.iter().filter(|option| !option.names.is_disjoint(&expected.names));
            let Some(option) = candidates.next() else { continue };
            if candidates.next().is_some() {
                regressions.push(format!("that {:?} are one option", expected.names));
            }
            regressions.extend(expected.changes(option));
            for value in expected.values.difference(&option.values) {
                if self.refuses(&[option.name(), value.as_str()], "invalid value")? {
                    regressions.push(format!("the value {value} of {}", expected.name()));
                }
            }
        }
        for (index, expected) in released.arguments.iter().enumerate() {
            let Some(argument) = current.arguments.get(index) else {
                regressions.push(format!("argument {}", index + 1));
                continue;
            };
            regressions.extend(expected.changes(argument));
            regressions.extend(expected.values.difference(&argument.values).map(|value| format!("the value {value}")));
        }
        let new_arguments =
            current.arguments.iter().skip(released.arguments.len()).filter(|argument| argument.is_required);
        regressions.extend(new_arguments.map(|_| format!("that {} arguments are enough", released.arguments.len())));
        regressions
            .extend(current.required.difference(&released.required).map(|name| format!("that {name} can be left out")));
        Ok(regressions)
    }
}

#[test]
fn command_lines_of_all_releases_are_accepted() -> Result<()> {
    Release::ALL.into_iter().try_for_each(|release| compare_help(release).context(release.commit))
}

fn compare_help(release: Release) -> Result<()> {
    let help_text = std::fs::read_to_string(release.file("help.txt"))?;
    let mut commands = 0;
    let mut differences = Vec::new();
    for page in help_text.split("#### ").skip(1) {
        let (command, help) = page.split_once('\n').context("malformed help page")?;
        let words: Vec<&str> = command.split(' ').skip(1).collect();
        for feature in
            (CommandUnderTest { program: binary(), words: &words }).removed_features(&CommandInterface::parse(help))?
        {
            differences.push(format!("{command}: {feature} is gone"));
        }
        commands += 1;
    }
    ensure!(differences.is_empty(), "of {commands} commands:\n{}", differences.join("\n"));
    ensure!(commands > 100, "only {commands} commands were compared");
    Ok(())
}

#[test]
fn interface_is_parsed_from_help_text() {
    let help = "\
Usage: ashlar x [OPTIONS] --kind <KIND>
              <FROM> [TO]...

Arguments:
  <FROM>   From where [possible values: here,
           there]
  [TO]...  To where

Options:
  -l, --long <N>  How long, as by
                  --wide [default: 7] [env:
                  LONG=3]
      --kind <KIND>
          Which

          Possible values:
          - quick: soon

  -r

Exit codes: 0
";
    let CommandInterface { options, arguments, required } = CommandInterface::parse(help);
    let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<BTreeSet<_>>();
    let text = |text: &str| Some(text.to_owned());
    let expected = [
        HelpEntry {
            names: texts(&["--long", "-l"]),
            takes_value: true,
            variable: text("LONG"),
            default: text("7"),
            ..HelpEntry::default()
        },
        HelpEntry { names: texts(&["--kind"]), takes_value: true, values: texts(&["quick"]), ..HelpEntry::default() },
        HelpEntry { names: texts(&["-r"]), ..HelpEntry::default() },
    ];
    assert_eq!(options, expected);
    let from = HelpEntry { is_required: true, values: texts(&["here", "there"]), ..HelpEntry::default() };
    assert_eq!(arguments, [from, HelpEntry { is_repeatable: true, ..HelpEntry::default() }]);
    assert_eq!(required, texts(&["--kind"]));
}
