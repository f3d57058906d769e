//! Wire conversions of storage classes, shared by clients and servers.

use std::time::Duration;

use types::storage_class::{ClassStage, CodeChoice, ErasureCode, Medium, StorageClass};

use crate::v1::class_stage::{AutoCode, Code, FixedCode};
use crate::{WireError, v1};

/// Reads a medium. Returns `None` if it is unspecified.
pub fn medium(number: i32, field: &'static str) -> Result<Option<Medium>, WireError> {
    match v1::Medium::try_from(number).map_err(|_| WireError { field, problem: "is unknown" })? {
        v1::Medium::Unspecified => Ok(None),
        v1::Medium::Ssd => Ok(Some(Medium::Ssd)),
        v1::Medium::Hdd => Ok(Some(Medium::Hdd)),
        v1::Medium::Archive => Ok(Some(Medium::Archive)),
    }
}

/// Reads the name of a class and converts it to upper case. Returns `None` if it is empty.
pub fn class_name(name: &str, field: &'static str) -> Result<Option<String>, WireError> {
    if name.len() > StorageClass::MAX_NAME {
        return Err(WireError { field, problem: "is longer than 32 bytes" });
    }
    Ok((!name.is_empty()).then(|| name.to_ascii_uppercase()))
}

impl From<Medium> for v1::Medium {
    fn from(medium: Medium) -> Self {
        match medium {
            Medium::Ssd => Self::Ssd,
            Medium::Hdd => Self::Hdd,
            Medium::Archive => Self::Archive,
        }
    }
}

impl From<ClassStage> for v1::ClassStage {
    fn from(stage: ClassStage) -> Self {
        let code = stage.code.map(|choice| match choice {
            CodeChoice::Auto => Code::Auto(AutoCode {}),
            CodeChoice::Fixed(code) => {
                Code::Fixed(FixedCode { data: code.data() as u32, parity: code.parity() as u32 })
            }
        });
        let age = u64::try_from(stage.age.as_nanos()).unwrap_or(u64::MAX);
        Self { age, medium: stage.medium.map_or(v1::Medium::Unspecified, Into::into).into(), code }
    }
}

impl TryFrom<v1::ClassStage> for ClassStage {
    type Error = WireError;

    fn try_from(wire: v1::ClassStage) -> Result<Self, WireError> {
        let choice = |code| match code {
            Code::Auto(AutoCode {}) => Ok(CodeChoice::Auto),
            Code::Fixed(FixedCode { data, parity }) => {
                ErasureCode::new(data as usize, parity as usize).map(CodeChoice::Fixed).ok_or(WireError {
                    field: "ClassStage.fixed",
                    problem: "needs 1 to 4 parity columns, and from as many to 20 data columns",
                })
            }
        };
        Ok(Self {
            age: Duration::from_nanos(wire.age),
            medium: medium(wire.medium, "ClassStage.medium")?,
            code: wire.code.map(choice).transpose()?,
        })
    }
}

impl From<StorageClass> for v1::StorageClass {
    fn from(class: StorageClass) -> Self {
        let StorageClass { name, stages, ignores_racks } = class;
        Self { name, stages: stages.into_iter().map(Into::into).collect(), ignores_racks }
    }
}

/// Bounds the size of the class. [`StorageClass::validate`] checks the rest.
impl TryFrom<v1::StorageClass> for StorageClass {
    type Error = WireError;

    fn try_from(wire: v1::StorageClass) -> Result<Self, WireError> {
        if wire.stages.len() > Self::MAX_STAGES {
            return Err(WireError { field: "StorageClass.stages", problem: "has more than 3 entries" });
        }
        Ok(Self {
            name: class_name(&wire.name, "StorageClass.name")?.unwrap_or_default(),
            stages: wire.stages.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            ignores_racks: wire.ignores_racks,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warm() -> StorageClass {
        let stages =
            ["ssd", "1d=any:auto", "90d=archive:10+4"].map(|stage| stage.parse::<ClassStage>().expect("a stage"));
        StorageClass { name: "WARM".to_owned(), stages: stages.into(), ignores_racks: true }
    }

    #[test]
    fn class_round_trips_with_case_insensitive_name() {
        let wire = v1::StorageClass { name: "Warm".to_owned(), ..warm().into() };
        assert_eq!(StorageClass::try_from(wire), Ok(warm()));
    }

    #[test]
    fn invalid_classes_name_the_field() {
        let field = |wire: v1::StorageClass| StorageClass::try_from(wire).expect_err("invalid").field;
        let with_stages = |stages| v1::StorageClass { stages, ..warm().into() };
        assert_eq!(field(v1::StorageClass { name: "A".repeat(33), ..warm().into() }), "StorageClass.name");
        assert_eq!(field(with_stages(vec![v1::ClassStage::default(); 4])), "StorageClass.stages");
        assert_eq!(field(with_stages(vec![v1::ClassStage { medium: 9, ..Default::default() }])), "ClassStage.medium");
        for (data, parity) in [(0, 0), (2, 3), (21, 4), (262, 3), (u32::MAX, u32::MAX)] {
            let code = Some(Code::Fixed(FixedCode { data, parity }));
            assert_eq!(field(with_stages(vec![v1::ClassStage { code, ..Default::default() }])), "ClassStage.fixed");
        }
    }
}
