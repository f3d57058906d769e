//! The valid names of users, groups, policies, access keys and buckets.
//!
//! The state machine applies these rules, so a change needs a cluster level. Tools use them to check a whole input before they change
//! anything. Each function returns the rule that the name breaks.

use std::ops::RangeInclusive;

use crate::ClusterLevel;

/// The maximum length of the name of a user, in bytes.
pub const MAX_USER: usize = 64;
/// The maximum length of the name of a group or a policy, or of the id of a key, in bytes.
pub const MAX_LABEL: usize = 128;
/// The maximum length of the name of a bucket, in bytes.
pub const MAX_BUCKET: usize = 63;
/// The maximum number of policies that are attached to one user or group.
pub const MAX_ATTACHED_POLICIES: usize = 64;

/// The level from which names may be mail addresses, and those of users may have letters beyond ASCII.
const EXTENDED: ClusterLevel = ClusterLevel::new(5);

/// The characters beyond ASCII that no name has: controls, spaces, punctuation, combining accents, symbols, and invisible or private
/// ones. `char::is_alphabetic` would change with the version of Unicode, and members of different builds must agree.
const EXCLUDED: [RangeInclusive<char>; 15] = [
    '\u{80}'..='\u{bf}',
    '\u{d7}'..='\u{d7}',
    '\u{f7}'..='\u{f7}',
    '\u{2b0}'..='\u{36f}',
    '\u{61c}'..='\u{61c}',
    '\u{115f}'..='\u{1160}',
    '\u{1680}'..='\u{1680}',
    '\u{17b4}'..='\u{17b5}',
    '\u{180b}'..='\u{180f}',
    '\u{2000}'..='\u{2bff}',
    '\u{2e00}'..='\u{3004}',
    '\u{3164}'..='\u{3164}',
    '\u{e000}'..='\u{f8ff}',
    '\u{fe00}'..='\u{1ffff}',
    '\u{40000}'..=char::MAX,
];

fn require(is_valid: bool, rule: &'static str) -> Result<(), &'static str> {
    if is_valid { Ok(()) } else { Err(rule) }
}

fn is_number(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_digit())
}

/// Fails if the name of a user could be mistaken for a number or an option, is too long, or contains special characters.
pub fn check_user(name: &str, level: ClusterLevel) -> Result<(), &'static str> {
    let is_extended = level >= EXTENDED;
    let may_begin = |character: char| match character {
        'a'..='z' | 'A'..='Z' | '_' => true,
        '0'..='9' | '\u{80}'.. => is_extended && !EXCLUDED.iter().any(|range| range.contains(&character)),
        _ => false,
    };
    let may_follow = |character| {
        may_begin(character) || "0123456789-.".contains(character) || (is_extended && "@'".contains(character))
    };
    let rule = match is_extended {
        true => {
            "choose up to 64 bytes of letters, digits and _ - . @ ' that begin with a letter, a digit or _, and are not a number"
        }
        false => "choose up to 64 letters, digits and _ - . that begin with a letter or _",
    };
    require(
        name.starts_with(may_begin) && name.chars().all(may_follow) && !is_number(name) && name.len() <= MAX_USER,
        rule,
    )
}

/// Returns whether a character would be ambiguous in `USER:GROUP` or in a list of groups.
pub fn is_reserved_in_group(character: char) -> bool {
    character.is_control() || ":,".contains(character)
}

/// Fails if the name of a group is a number, is too long, or has a [reserved character](is_reserved_in_group).
pub fn check_group(name: &str) -> Result<(), &'static str> {
    let is_valid = !name.contains(is_reserved_in_group) && name.len() <= MAX_LABEL && !is_number(name);
    require(is_valid, "a name has 1 to 128 bytes, not only digits, and no : , or control character")
}

/// Fails if the name of a policy is ambiguous in a list on the command line, where `none` is the empty one.
pub fn check_policy(name: &str) -> Result<(), &'static str> {
    let is_reserved = |character: char| character.is_control() || character == ',';
    let is_valid = (1..=MAX_LABEL).contains(&name.len()) && !name.contains(is_reserved) && name != "none";
    require(is_valid, "a name has 1 to 128 bytes, no comma or control character, and is not \"none\"")
}

/// Checks the id of an access key. AWS uses 16 to 128 characters, but imported ids can be shorter.
pub fn check_access_key(id: &str, level: ClusterLevel) -> Result<(), &'static str> {
    let punctuation: &[u8] = if level >= EXTENDED { b"_-.@" } else { b"_-." };
    let has_valid_bytes = id.bytes().all(|byte| byte.is_ascii_alphanumeric() || punctuation.contains(&byte));
    require(
        has_valid_bytes && (3..=MAX_LABEL).contains(&id.len()),
        "an id has 3 to 128 characters of A-Z, a-z, 0-9 and _ - . @",
    )
}

/// Checks a name against the rules of S3 for new buckets.
pub fn check_bucket(name: &str) -> Result<(), &'static str> {
    let bytes = name.as_bytes();
    let is_alphanumeric = |byte: &u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let is_valid = (3..=MAX_BUCKET).contains(&bytes.len())
        && bytes.iter().all(|byte| is_alphanumeric(byte) || matches!(byte, b'-' | b'.'))
        && bytes.first().is_some_and(is_alphanumeric)
        && bytes.last().is_some_and(is_alphanumeric)
        && !name.contains("..")
        && name.parse::<std::net::Ipv4Addr>().is_err();
    require(is_valid, "a name has 3 to 63 characters of a-z, 0-9, '-' and '.', with a letter or digit at both ends")
}
