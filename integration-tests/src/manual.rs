//! Extracts commands and examples from the documentation, for tests that run them verbatim.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// A fenced block of a page.
#[derive(Debug, PartialEq, Eq)]
pub struct FencedBlock {
    /// The nearest heading above it.
    pub heading: String,
    /// The info string of the fence, such as `sh`.
    pub language: String,
    pub lines: Vec<String>,
}

/// A command of a `console` block.
#[derive(Debug, PartialEq, Eq)]
pub struct ConsoleExample {
    /// Whether the prompt is `#` rather than `$`.
    pub is_root: bool,
    pub command: String,
    /// The output that the page shows.
    pub expected_output: String,
}

/// Returns all fenced blocks of a page. `page` is relative to the repository root.
pub fn blocks(page: &str) -> Result<Vec<FencedBlock>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page);
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let mut heading = String::new();
    let mut current = None;
    let mut blocks = Vec::new();
    for line in text.lines() {
        match (&mut current, line.strip_prefix("```")) {
            (Some(_), Some(_)) => blocks.extend(current.take()),
            (None, Some(language)) => {
                current =
                    Some(FencedBlock { heading: heading.clone(), language: language.to_owned(), lines: Vec::new() });
            }
            (Some(block), None) => block.lines.push(line.to_owned()),
            (None, None) if line.starts_with('#') => {
                line.trim_start_matches('#').trim_start().clone_into(&mut heading);
            }
            (None, None) => {}
        }
    }
    Ok(blocks)
}

/// Returns the commands in the `sh` blocks directly under a heading of a page in `docs/operations`. `values` replaces
/// the page's placeholders, addresses and directories.
pub fn commands(page: &str, heading: &str, values: &[(&str, &str)]) -> Result<Vec<String>> {
    let blocks = section(page, heading, "sh")?;
    Ok(blocks.iter().flat_map(|block| &block.lines).map(|line| fill(line, values)).collect())
}

/// Returns the commands in the `console` blocks directly under a heading of a page in `docs/operations`.
pub fn console_examples(page: &str, heading: &str) -> Result<Vec<ConsoleExample>> {
    let blocks = section(page, heading, "console")?;
    Ok(blocks.iter().map(FencedBlock::exchanges).collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
}

fn section(page: &str, heading: &str, language: &str) -> Result<Vec<FencedBlock>> {
    let mut section_blocks = blocks(&format!("docs/operations/{page}"))?;
    section_blocks.retain(|block| block.heading == heading && block.language == language);
    ensure!(!section_blocks.is_empty(), "{page} has no {language} block under {heading:?}");
    Ok(section_blocks)
}

impl FencedBlock {
    /// Parses a `console` block into commands and their output.
    pub fn exchanges(&self) -> Result<Vec<ConsoleExample>> {
        let mut examples: Vec<ConsoleExample> = Vec::new();
        for line in &self.lines {
            match line.split_at_checked(2) {
                Some((prompt @ ("# " | "$ "), command)) => {
                    let is_root = prompt == "# ";
                    examples.push(ConsoleExample {
                        is_root,
                        command: command.to_owned(),
                        expected_output: String::new(),
                    });
                }
                _ => examples
                    .last_mut()
                    .context("output precedes the first command")?
                    .expected_output
                    .push_str(&format!("{line}\n")),
            }
        }
        Ok(examples)
    }
}

/// Substitutes `values` in a command. A match of a whole word takes precedence over a partial one.
pub fn fill(command: &str, values: &[(&str, &str)]) -> String {
    let word = |word: &str| match values.iter().find(|(example, _)| *example == word) {
        Some((_, value)) => (*value).to_owned(),
        None => values
            .iter()
            .filter(|(example, _)| !is_placeholder(example))
            .fold(word.to_owned(), |word, (example, value)| word.replace(example, value)),
    };
    command.split(' ').map(word).collect::<Vec<_>>().join(" ")
}

/// Returns whether an example is an uppercase placeholder. These match only whole words, so `DIR` does not match
/// `NEWDIR`.
fn is_placeholder(example: &str) -> bool {
    example.chars().all(|letter| letter.is_ascii_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn section_commands_are_extracted_and_substituted() -> Result<()> {
        let lines = commands("runbook.md", "Lost namenode", &[("NEWDIR", "/new"), ("NODE", "2")])?;
        assert_eq!(lines, ["ashlar init /new --join ADDRESS", "ashlar admin raft remove 2"]);
        assert!(commands("runbook.md", "Wrong address", &[]).is_err(), "the section has no commands");
        let command = fill("ashlar restore -c /srv/node-nn1.toml DIR", &[("/srv", "/tmp/x"), ("DIR", "/y")]);
        assert_eq!(command, "ashlar restore -c /tmp/x/node-nn1.toml /y");
        Ok(())
    }
}
