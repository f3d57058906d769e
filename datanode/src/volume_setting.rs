//! One entry of the setting `volumes`.

use std::fmt;
use std::path::PathBuf;

use serde::de::value::MapAccessDeserializer;
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use types::storage_class::Medium;

/// A directory for replicas, and the kind of its disk. It is written as `"/disk1"` or as `{ path = "/nvme0", medium = "ssd" }`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeSetting {
    pub path: PathBuf,
    pub medium: Medium,
}

impl From<PathBuf> for VolumeSetting {
    fn from(path: PathBuf) -> Self {
        Self { path, medium: Medium::default() }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct VolumeTable {
    path: PathBuf,
    medium: Option<String>,
}

impl Serialize for VolumeSetting {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.medium == Medium::default() {
            return self.path.serialize(serializer);
        }
        VolumeTable { path: self.path.clone(), medium: Some(self.medium.to_string()) }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for VolumeSetting {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(VolumeVisitor)
    }
}

struct VolumeVisitor;

impl<'de> Visitor<'de> for VolumeVisitor {
    type Value = VolumeSetting;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a directory, or a table with path and medium")
    }

    fn visit_str<E: de::Error>(self, path: &str) -> Result<VolumeSetting, E> {
        Ok(PathBuf::from(path).into())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<VolumeSetting, A::Error> {
        let VolumeTable { path, medium } = VolumeTable::deserialize(MapAccessDeserializer::new(map))?;
        if path.as_os_str().is_empty() {
            return Err(de::Error::custom("the path of a volume is empty; name a directory"));
        }
        let medium = medium.map(|name| name.parse()).transpose().map_err(de::Error::custom)?;
        Ok(VolumeSetting { path, medium: medium.unwrap_or_default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Section {
        volumes: Vec<VolumeSetting>,
    }

    fn parse(volumes: &str) -> Result<Section, String> {
        toml::from_str(&format!("volumes = [{volumes}]")).map_err(|error| error.to_string())
    }

    #[test]
    fn paths_and_tables_can_be_mixed() {
        let section = parse("'/a', { path = '/b', medium = 'ssd' }, { path = '/c' }").expect("valid");
        let media: Vec<_> = section.volumes.iter().map(|volume| volume.medium).collect();
        assert_eq!(media, [Medium::Hdd, Medium::Ssd, Medium::Hdd]);
        assert_eq!(toml::from_str(&toml::to_string(&section).expect("serializes")), Ok(section));
    }

    #[test]
    fn invalid_entries_name_the_problem() {
        for (entry, problem) in [
            ("{ path = '/a', medium = 'tape' }", "use ssd, hdd or archive"),
            ("{ path = '/a', media = 'ssd' }", "unknown field `media`"),
            ("{ medium = 'ssd' }", "missing field `path`"),
            ("{ path = '' }", "is empty"),
            ("7", "expected a directory"),
        ] {
            let error = parse(entry).expect_err(entry);
            assert!(error.contains(problem), "{error}");
        }
    }
}
