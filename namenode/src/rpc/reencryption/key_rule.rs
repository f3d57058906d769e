//! Decides which key `fs encrypt` gives a file.

use encryption::KeyId;
use proto::v1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyRule {
    /// Files get the keys of their directories. A chosen key stays, and is reported.
    KeepChosen,
    Keep,
    Replace,
    Named(KeyId),
}

/// The key of a file, and whether it is chosen instead of inherited.
pub(super) type FileKey = (KeyId, bool);

impl KeyRule {
    pub(super) const fn new(named: Option<KeyId>, rule: v1::FileKeyRule) -> Self {
        match (named, rule) {
            (Some(key), _) => Self::Named(key),
            (None, v1::FileKeyRule::Unspecified) => Self::KeepChosen,
            (None, v1::FileKeyRule::Keep) => Self::Keep,
            (None, v1::FileKeyRule::Replace) => Self::Replace,
        }
    }

    /// Returns the key for a file, or `None` if it stays in plaintext.
    pub(super) fn select(self, own: Option<FileKey>, of_directory: Option<KeyId>) -> Option<FileKey> {
        let inherited = of_directory.map(|key| (key, false));
        match self {
            Self::Named(key) => Some((key, Some(key) != of_directory)),
            Self::Keep => own.or(inherited),
            Self::KeepChosen => own.filter(|(_, is_chosen)| *is_chosen).or(inherited).or(own),
            Self::Replace => inherited.or(own),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_explicit_rules_replace_a_chosen_key() {
        let [own, directory] = [1, 2].map(KeyId::new);
        let (chosen, inherited, new) = (Some((own, true)), Some((own, false)), Some((directory, false)));
        for (rule, expected) in [
            (KeyRule::KeepChosen, [chosen, new, new]),
            (KeyRule::Keep, [chosen, inherited, new]),
            (KeyRule::Replace, [new; 3]),
            (KeyRule::Named(directory), [new; 3]),
            (KeyRule::Named(own), [chosen; 3]),
        ] {
            assert_eq!([chosen, inherited, None].map(|file| rule.select(file, Some(directory))), expected, "{rule:?}");
        }
        for rule in [KeyRule::KeepChosen, KeyRule::Keep, KeyRule::Replace] {
            assert_eq!([chosen, inherited, None].map(|file| rule.select(file, None)), [chosen, inherited, None]);
        }
    }
}
