//! Storage classes: the medium and the erasure code of a block, by its age.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use minicbor::{Decode, Encode};

/// The reason why a medium, a code, a stage or a class is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClassError {
    #[error("{0:?} is not a medium; use ssd, hdd or archive")]
    Medium(String),
    #[error("{0:?} is not an erasure code; use auto, or K+M such as 6+3, with M from 1 to 4 and K from M to 20")]
    Code(String),
    #[error("{0}")]
    Age(#[from] crate::duration::ParseDurationError),
    #[error("{0:?} is not a class name; use 1 to 32 capital letters, digits and underscores")]
    Name(String),
    #[error("a class has 1 to 3 stages, not {0}")]
    StageCount(usize),
    #[error("the ages of the stages must increase, up to 100 years")]
    StageAges,
}

/// The kind of disk behind a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(index_only)]
pub enum Medium {
    #[n(0)]
    Ssd,
    #[default]
    #[n(1)]
    Hdd,
    #[n(2)]
    Archive,
}

impl Medium {
    pub const ALL: [Self; 3] = [Self::Ssd, Self::Hdd, Self::Archive];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Ssd => "ssd",
            Self::Hdd => "hdd",
            Self::Archive => "archive",
        }
    }
}

impl fmt::Display for Medium {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Medium {
    type Err = ClassError;

    fn from_str(text: &str) -> Result<Self, ClassError> {
        let named = |medium: &Self| medium.name().eq_ignore_ascii_case(text);
        Self::ALL.into_iter().find(named).ok_or_else(|| ClassError::Medium(text.to_owned()))
    }
}

/// The numbers of data and parity columns of a stripe. Any `data` columns restore the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct ErasureCode {
    #[n(0)]
    data: u8,
    #[n(1)]
    parity: u8,
}

impl ErasureCode {
    pub const MAX_DATA: usize = 20;
    pub const MAX_PARITY: usize = 4;

    /// Returns the code with these numbers of columns, if it is allowed.
    pub const fn new(data: usize, parity: usize) -> Option<Self> {
        let is_allowed = 1 <= parity && parity <= Self::MAX_PARITY && parity <= data && data <= Self::MAX_DATA;
        if is_allowed { Some(Self { data: data as u8, parity: parity as u8 }) } else { None }
    }

    pub const fn data(self) -> usize {
        self.data as usize
    }

    pub const fn parity(self) -> usize {
        self.parity as usize
    }

    /// Returns the number of all columns.
    pub const fn width(self) -> usize {
        self.data() + self.parity()
    }
}

impl fmt::Display for ErasureCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data, self.parity)
    }
}

/// The code that a stage requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub enum CodeChoice {
    /// The code is chosen from the number of hosts.
    #[n(0)]
    Auto,
    /// A specific code. It gets fewer data columns if there are too few hosts or racks.
    #[n(1)]
    Fixed(#[n(0)] ErasureCode),
}

impl fmt::Display for CodeChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Auto => f.write_str("auto"),
            Self::Fixed(code) => code.fmt(f),
        }
    }
}

impl FromStr for CodeChoice {
    type Err = ClassError;

    fn from_str(text: &str) -> Result<Self, ClassError> {
        if text.eq_ignore_ascii_case("auto") {
            return Ok(Self::Auto);
        }
        let parse = || {
            let (data, parity) = text.split_once('+')?;
            ErasureCode::new(data.parse().ok()?, parity.parse().ok()?)
        };
        parse().map(Self::Fixed).ok_or_else(|| ClassError::Code(text.to_owned()))
    }
}

/// The storage of a class's blocks from a given age on. The text form is `[AGE=]MEDIUM[:CODE]`; the medium `any` means
/// no preference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Encode, Decode)]
pub struct ClassStage {
    #[n(0)]
    pub age: Duration,
    /// The required medium, or `None` for any.
    #[n(1)]
    pub medium: Option<Medium>,
    /// The erasure code, or `None` for replication.
    #[n(2)]
    pub code: Option<CodeChoice>,
}

impl fmt::Display for ClassStage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DAY: u64 = 24 * 3600;
        match self.age.as_secs() {
            _ if self.age.is_zero() => {}
            seconds if self.age.subsec_nanos() == 0 && seconds.is_multiple_of(DAY) => write!(f, "{}d=", seconds / DAY)?,
            _ => write!(f, "{}=", humantime::format_duration(self.age).to_string().replace(' ', ""))?,
        }
        f.write_str(self.medium.map_or("any", Medium::name))?;
        self.code.map_or(Ok(()), |code| write!(f, ":{code}"))
    }
}

impl FromStr for ClassStage {
    type Err = ClassError;

    fn from_str(text: &str) -> Result<Self, ClassError> {
        let (age, storage) = match text.split_once('=') {
            Some((age, storage)) => (crate::duration::parse(age)?, storage),
            None => (Duration::ZERO, text),
        };
        let (medium, code) = match storage.split_once(':') {
            Some((medium, code)) => (medium, Some(code.parse()?)),
            None => (storage, None),
        };
        let medium = if medium.eq_ignore_ascii_case("any") { None } else { Some(medium.parse()?) };
        Ok(Self { age, medium, code })
    }
}

/// The number of a storage class. Classes are never removed, so it stays valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Encode, Decode)]
#[cbor(transparent)]
pub struct ClassId(#[n(0)] u16);

impl ClassId {
    pub const STANDARD: Self = Self(0);
    pub const STANDARD_IA: Self = Self(1);

    pub const fn new(number: u16) -> Self {
        Self(number)
    }

    pub const fn get(self) -> u16 {
        self.0
    }
}

/// The definition of a storage class.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct StorageClass {
    #[n(0)]
    pub name: String,
    /// The stages, by increasing age. A block that is younger than the first stage has replicas on any medium.
    #[n(1)]
    pub stages: Vec<ClassStage>,
    /// Allows a rack to hold more columns of a stripe than the stripe can lose.
    #[n(2)]
    pub ignores_racks: bool,
}

impl StorageClass {
    pub const MAX_NAME: usize = 32;
    pub const MAX_STAGES: usize = 3;
    const MAX_AGE: Duration = Duration::from_secs(36_525 * 24 * 3600);

    /// Returns the classes that every cluster has, in the order of their ids.
    pub fn built_in() -> [Self; 2] {
        let class = |name: &str, stage| Self { name: name.to_owned(), stages: vec![stage], ignores_racks: false };
        let coded = ClassStage { age: Duration::from_secs(3600), medium: None, code: Some(CodeChoice::Auto) };
        [class("STANDARD", ClassStage::default()), class("STANDARD_IA", coded)]
    }

    /// Checks the name and the stages.
    pub fn validate(&self) -> Result<(), ClassError> {
        let is_allowed = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
        if !(1..=Self::MAX_NAME).contains(&self.name.len()) || !self.name.bytes().all(is_allowed) {
            return Err(ClassError::Name(self.name.chars().take(2 * Self::MAX_NAME).collect()));
        }
        if !(1..=Self::MAX_STAGES).contains(&self.stages.len()) {
            return Err(ClassError::StageCount(self.stages.len()));
        }
        let increase = self.stages.is_sorted_by(|first, second| first.age < second.age);
        if !increase || self.stages.iter().any(|stage| stage.age > Self::MAX_AGE) {
            return Err(ClassError::StageAges);
        }
        let mut codes = self.stages.iter().filter_map(|stage| match stage.code? {
            CodeChoice::Auto => None,
            CodeChoice::Fixed(code) => Some(code),
        });
        match codes.find(|code| ErasureCode::new(code.data(), code.parity()).is_none()) {
            Some(code) => Err(ClassError::Code(code.to_string())),
            None => Ok(()),
        }
    }

    /// Returns the index of the stage of a block of this age, unless it is younger than all of them.
    pub fn stage_index(&self, age: Duration) -> Option<usize> {
        self.stages.iter().rposition(|stage| stage.age <= age)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn class(name: &str, stages: &[&str]) -> StorageClass {
        let stages = stages.iter().map(|stage| stage.parse().expect("a stage")).collect();
        StorageClass { name: name.to_owned(), stages, ignores_racks: false }
    }

    #[test]
    fn stages_round_trip_through_text() {
        for text in ["ssd", "any:auto", "1d=hdd:6+3", "90d=archive:10+4", "1h30m=any:2+2", "1s500ms=hdd"] {
            assert_eq!(text.parse::<ClassStage>().map(|stage| stage.to_string()).as_deref(), Ok(text));
        }
    }

    #[test]
    fn invalid_stages_name_the_wrong_part() {
        let error = |text: &str| text.parse::<ClassStage>().expect_err(text);
        assert_eq!(error("tape"), ClassError::Medium("tape".to_owned()));
        assert_eq!(error(""), ClassError::Medium(String::new()));
        assert!(matches!(error("soon=hdd"), ClassError::Age(_)));
        for code in ["", "6", "6+0", "2+3", "21+4", "6+5", "-6+3", "6+3+1", "99999999999999999999+1"] {
            assert_eq!(error(&format!("hdd:{code}")), ClassError::Code(code.to_owned()));
        }
    }

    #[test]
    fn classes_need_a_name_and_increasing_ages() {
        assert_eq!(StorageClass::built_in().map(|class| class.validate()), [Ok(()), Ok(())]);
        assert!(matches!(class("warm", &["ssd"]).validate(), Err(ClassError::Name(_))));
        assert_eq!(class("A", &[]).validate(), Err(ClassError::StageCount(0)));
        assert_eq!(class("A", &["1d=ssd", "1d=hdd"]).validate(), Err(ClassError::StageAges));
        assert_eq!(class("A", &["200years=hdd"]).validate(), Err(ClassError::StageAges));
    }

    #[test]
    fn stage_begins_at_its_age() {
        let class = class("A", &["10s=ssd", "20s=hdd"]);
        let index = |seconds| class.stage_index(Duration::from_secs(seconds));
        assert_eq!([9, 10, 19, 20].map(index), [None, Some(0), Some(0), Some(1)]);
    }
}
