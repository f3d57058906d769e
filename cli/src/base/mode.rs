//! Parses modes in the syntax of chmod(1), and reads the umask of this process.

use std::sync::LazyLock;

const ALL: u32 = 0o7777;
const SETUID_AND_SETGID: u32 = 0o6000;

/// A change to permission bits, in octal (`755`) or symbolic (`u+x,go-w`) form.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ModeChange(Vec<ModeAction>);

/// One operator of a clause with its operand, such as `+rX`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct ModeAction {
    /// The mask of the named classes. `None` means all classes, restricted by the umask.
    classes: Option<u32>,
    operator: ModeOperator,
    bits: ModeOperand,
    /// The bits that the operand names explicitly. Directories keep setuid and setgid unless they are included.
    explicit: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ModeOperator {
    Add,
    Remove,
    Set,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ModeOperand {
    Exactly(u32),
    /// `X`: these bits, plus execute permission for directories and for files that any class may already execute.
    OrExecute(u32),
    /// `u`, `g` or `o`: the current permissions of the class with this mask.
    CopyOf(u32),
}

impl ModeChange {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let changes = match parse_octal(text) {
            Some(mode) => {
                // With five or more digits, as in `00755`, setuid and setgid count as explicit.
                let explicit = if text.len() < 5 { mode | !SETUID_AND_SETGID } else { ALL };
                Some(vec![ModeAction {
                    classes: Some(ALL),
                    operator: ModeOperator::Set,
                    bits: ModeOperand::Exactly(mode),
                    explicit,
                }])
            }
            None => text.split(',').try_fold(Vec::new(), |mut actions, clause| {
                actions.extend(parse_clause(clause)?);
                Some(actions)
            }),
        };
        changes.map(Self).ok_or_else(|| "write octal bits, such as 755, or changes, such as u+x,go-w".to_owned())
    }

    pub(crate) fn apply(&self, mode: u32, is_directory: bool, umask: u32) -> u32 {
        self.0.iter().fold(mode & ALL, |mode, action| action.apply(mode, is_directory, umask))
    }
}

impl ModeAction {
    fn apply(self, mode: u32, is_directory: bool, umask: u32) -> u32 {
        let preserved_bits = if is_directory { SETUID_AND_SETGID & !self.explicit } else { 0 };
        let bits = match self.bits {
            ModeOperand::Exactly(bits) => bits,
            ModeOperand::OrExecute(bits) if is_directory || mode & 0o111 != 0 => bits | 0o111,
            ModeOperand::OrExecute(bits) => bits,
            ModeOperand::CopyOf(class) => {
                [0o444, 0o222, 0o111].into_iter().filter(|permission| mode & class & permission != 0).sum()
            }
        };
        let bits = bits & self.classes.unwrap_or(!umask) & !preserved_bits;
        match self.operator {
            ModeOperator::Add => mode | bits,
            ModeOperator::Remove => mode & !bits,
            ModeOperator::Set => mode & (self.classes.map_or(0, |classes| !classes) | preserved_bits) | bits,
        }
    }
}

fn parse_octal(text: &str) -> Option<u32> {
    let is_octal = !text.is_empty() && text.bytes().all(|byte| matches!(byte, b'0'..=b'7'));
    is_octal.then(|| u32::from_str_radix(text, 8).ok())?.filter(|mode| *mode <= ALL)
}

/// Parses a clause such as `ug+rX-w`: classes, followed by operators and their operands.
fn parse_clause(clause: &str) -> Option<Vec<ModeAction>> {
    let is_operator = |letter: char| matches!(letter, '+' | '-' | '=');
    let (names, mut rest) = clause.split_at(clause.find(is_operator)?);
    let mut classes = None;
    for name in names.chars() {
        let bits = match name {
            'u' => 0o4700,
            'g' => 0o2070,
            'o' => 0o1007,
            'a' => ALL,
            _ => return None,
        };
        classes = Some(classes.unwrap_or(0) | bits);
    }
    let mut actions = Vec::new();
    while let Some(sign) = rest.chars().next() {
        let operator = match sign {
            '+' => ModeOperator::Add,
            '-' => ModeOperator::Remove,
            _ => ModeOperator::Set,
        };
        let end = rest[1..].find(is_operator).map_or(rest.len(), |index| index + 1);
        let text = &rest[1..end];
        actions.push(match parse_octal(text) {
            // `=755` applies to all classes and ignores the umask.
            Some(mode) if classes.is_none() && end == rest.len() => {
                ModeAction { classes: Some(ALL), operator, bits: ModeOperand::Exactly(mode), explicit: ALL }
            }
            Some(_) => return None,
            None => parse_action(classes, operator, text)?,
        });
        rest = &rest[end..];
    }
    Some(actions)
}

fn parse_action(classes: Option<u32>, operator: ModeOperator, text: &str) -> Option<ModeAction> {
    let source_class = match text {
        "u" => Some(0o700),
        "g" => Some(0o070),
        "o" => Some(0o007),
        _ => None,
    };
    if let Some(class) = source_class {
        return Some(ModeAction { classes, operator, bits: ModeOperand::CopyOf(class), explicit: 0 });
    }
    let mut bits = 0;
    let mut execute = false;
    for letter in text.chars() {
        match letter {
            'r' => bits |= 0o444,
            'w' => bits |= 0o222,
            'x' => bits |= 0o111,
            's' => bits |= SETUID_AND_SETGID,
            't' => bits |= 0o1000,
            'X' => execute = true,
            _ => return None,
        }
    }
    let explicit = bits & classes.unwrap_or(ALL);
    Some(ModeAction {
        classes,
        operator,
        bits: if execute { ModeOperand::OrExecute(bits) } else { ModeOperand::Exactly(bits) },
        explicit,
    })
}

/// Returns the umask of this process, or 022 if it cannot be read.
pub(crate) fn umask() -> u32 {
    static UMASK: LazyLock<u32> = LazyLock::new(|| {
        // umask(2) reads the mask only by changing it, which would affect files that other threads create meanwhile.
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        let umask = status.lines().find_map(|line| line.strip_prefix("Umask:"));
        umask.and_then(|text| u32::from_str_radix(text.trim(), 8).ok()).unwrap_or(0o022)
    });
    *UMASK
}

#[cfg(test)]
mod tests {
    use super::*;

    fn apply_mode(text: &str, old: u32, directory: bool) -> u32 {
        ModeChange::parse(text).expect("valid mode").apply(old, directory, 0o022)
    }

    /// The expected values come from chmod(1) of coreutils 9.1 with a umask of 022.
    #[test]
    fn file_modes_match_chmod() {
        for (text, old, new) in [
            ("640", 0o777, 0o640),
            ("0755", 0o6644, 0o755),
            ("u+x", 0o644, 0o744),
            ("+x", 0o644, 0o755),
            ("+w", 0o444, 0o644),
            ("-w", 0o666, 0o466),
            ("=rw", 0o777, 0o644),
            ("=", 0o777, 0),
            ("a+w", 0o444, 0o666),
            ("go-rw,u=rx", 0o666, 0o500),
            ("a+X", 0o644, 0o644),
            ("a+X", 0o744, 0o755),
            ("u=rwx,go=rx", 0o4755, 0o755),
            ("a=rx", 0o6755, 0o555),
            ("g=u", 0o640, 0o660),
            ("go=u-w", 0o700, 0o755),
            ("o+t", 0o777, 0o1777),
            ("u+t", 0o777, 0o777),
            ("+t", 0o777, 0o1777),
            ("g+s", 0o755, 0o2755),
            ("o+s", 0o755, 0o755),
            ("+s", 0o755, 0o6755),
            ("u-s", 0o6755, 0o2755),
            ("u+r-w+x", 0o200, 0o500),
            ("=755", 0o2644, 0o755),
            ("+111", 0o644, 0o755),
            ("-222", 0o666, 0o444),
        ] {
            assert_eq!(apply_mode(text, old, false), new, "{text} on {old:o}");
        }
    }

    #[test]
    fn directories_keep_setgid_unless_it_is_explicit() {
        for (text, old, new) in [
            ("755", 0o2775, 0o2755),
            ("0755", 0o2775, 0o2755),
            ("00755", 0o2775, 0o755),
            ("=755", 0o2775, 0o755),
            ("2775", 0, 0o2775),
            ("a=rx", 0o2775, 0o2555),
            ("g=rx", 0o2775, 0o2755),
            ("g=rxs", 0o775, 0o2755),
            ("g-s", 0o2775, 0o775),
            ("a+X", 0o644, 0o755),
            ("755", 0o1777, 0o755),
        ] {
            assert_eq!(apply_mode(text, old, true), new, "{text} on {old:o}");
        }
    }

    #[test]
    fn invalid_modes_are_rejected() {
        for input in
            ["", "9", "u", "u+q", "z+r", "77777", "u+x,", ",u+x", "u+755", "+7-x", "+75x", "g=uo", "u+8", "+-ä", "ä+x"]
        {
            assert!(ModeChange::parse(input).is_err(), "{input}");
        }
    }
}
