//! Shell quoting for commands that are shown to users.

/// Quotes a word, if necessary, so that a POSIX shell reads it unchanged.
pub fn shell_word(word: &str) -> String {
    let is_safe = |character: char| character.is_alphanumeric() || "-_./:,=@%+".contains(character);
    match !word.is_empty() && word.chars().all(is_safe) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_special_words_are_quoted() {
        assert_eq!(["/a/b.c", "", "it's", "$x y"].map(shell_word), ["/a/b.c", "''", r"'it'\''s'", "'$x y'"]);
    }
}
