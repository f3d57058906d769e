//! The commands and examples of the documentation, for tests that follow them word for word.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// A fenced block of a page.
#[derive(Debug, PartialEq, Eq)]
pub struct Block {
    /// The nearest heading above it.
    pub heading: String,
    /// What follows the fence, such as `sh`.
    pub language: String,
    pub lines: Vec<String>,
}

/// A command of a `console` block.
#[derive(Debug, PartialEq, Eq)]
pub struct Exchange {
    /// Whether it follows a `#`, and not a `$`.
    pub is_root: bool,
    pub command: String,
    /// The output that the page shows.
    pub shown: String,
}

/// All blocks of a page, whose path starts at the directory of the sources.
pub fn blocks(page: &str) -> Result<Vec<Block>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(page);
    let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
    let mut heading = String::new();
    let mut open = None;
    let mut found = Vec::new();
    for line in text.lines() {
        match (&mut open, line.strip_prefix("```")) {
            (Some(_), Some(_)) => found.extend(open.take()),
            (None, Some(language)) => {
                open = Some(Block { heading: heading.clone(), language: language.to_owned(), lines: Vec::new() });
            }
            (Some(block), None) => block.lines.push(line.to_owned()),
            (None, None) if line.starts_with('#') => {
                line.trim_start_matches('#').trim_start().clone_into(&mut heading);
            }
            (None, None) => {}
        }
    }
    Ok(found)
}

/// The commands in the `sh` blocks under a heading of a page in `docs/operations`, up to the next heading. `values` replaces the
/// examples of the page: words in capitals, addresses, directories.
pub fn commands(page: &str, heading: &str, values: &[(&str, &str)]) -> Result<Vec<String>> {
    let blocks = section(page, heading, "sh")?;
    Ok(blocks.iter().flat_map(|block| &block.lines).map(|line| fill(line, values)).collect())
}

/// The commands in the `console` blocks under such a heading.
pub fn dialogue(page: &str, heading: &str) -> Result<Vec<Exchange>> {
    let blocks = section(page, heading, "console")?;
    Ok(blocks.iter().map(Block::exchanges).collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
}

fn section(page: &str, heading: &str, language: &str) -> Result<Vec<Block>> {
    let mut found = blocks(&format!("docs/operations/{page}"))?;
    found.retain(|block| block.heading == heading && block.language == language);
    ensure!(!found.is_empty(), "{page} has no {language} block under {heading:?}");
    Ok(found)
}

impl Block {
    /// The commands of a `console` block, each with its output.
    pub fn exchanges(&self) -> Result<Vec<Exchange>> {
        let mut found: Vec<Exchange> = Vec::new();
        for line in &self.lines {
            match line.split_at_checked(2) {
                Some((prompt @ ("# " | "$ "), command)) => {
                    let is_root = prompt == "# ";
                    found.push(Exchange { is_root, command: command.to_owned(), shown: String::new() });
                }
                _ => found.last_mut().context("a command comes first")?.shown.push_str(&format!("{line}\n")),
            }
        }
        Ok(found)
    }
}

/// A command with these values in the place of the examples. A whole word goes before a part of one.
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

/// `DIR` is no part of `NEWDIR`.
fn is_placeholder(example: &str) -> bool {
    example.chars().all(|letter| letter.is_ascii_uppercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_those_of_the_section_with_their_values() -> Result<()> {
        let found = commands("runbook.md", "Lost namenode", &[("NEWDIR", "/new"), ("NODE", "2")])?;
        assert_eq!(found, ["ashlar init /new --join ADDRESS", "ashlar admin raft remove 2"]);
        assert!(commands("runbook.md", "Slow datanode", &[]).is_err(), "it has none");
        let filled = fill("ashlar restore -c /srv/node-nn1.toml DIR", &[("/srv", "/tmp/x"), ("DIR", "/y")]);
        assert_eq!(filled, "ashlar restore -c /tmp/x/node-nn1.toml /y");
        Ok(())
    }
}
