//! The parameters of a StorageClass.

use std::collections::HashMap;
use std::num::NonZeroU8;

use serde::{Deserialize, Serialize};
use tonic::Status;

/// Kubernetes adds parameters with this prefix.
const RESERVED_PREFIX: &str = "csi.storage.k8s.io/";
const MAX_NAME: usize = 255;

/// The settings of a volume. Unset ones are inherited from the driver's directory.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct VolumeParameters {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) replication: Option<NonZeroU8>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) storage_class: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
}

impl VolumeParameters {
    pub(crate) fn parse(parameters: &HashMap<String, String>) -> Result<Self, Status> {
        let mut parsed = Self::default();
        for (key, value) in own_parameters(parameters) {
            let invalid = |expected| Status::invalid_argument(format!("the parameter {key} must be {expected}"));
            match key.as_str() {
                "replication" => parsed.replication = Some(value.parse().map_err(|_| invalid("from 1 to 255"))?),
                "storageClass" if (1..=MAX_NAME).contains(&value.len()) => parsed.storage_class = Some(value.clone()),
                "storageClass" => return Err(invalid("a name from `ashlar admin class ls`")),
                "key" if (1..=MAX_NAME).contains(&value.len()) => parsed.key = Some(value.clone()),
                "key" => return Err(invalid("a name from `ashlar admin encryption ls`")),
                _ => {
                    let message = format!("the parameter {key:?} is unknown; use replication, storageClass or key");
                    return Err(Status::invalid_argument(message));
                }
            }
        }
        Ok(parsed)
    }
}

/// Refuses all parameters except those that Kubernetes adds.
pub(crate) fn refuse_all(parameters: &HashMap<String, String>) -> Result<(), Status> {
    match own_parameters(parameters).next() {
        Some((key, _)) => Err(Status::invalid_argument(format!("the parameter {key:?} is not supported here"))),
        None => Ok(()),
    }
}

fn own_parameters(parameters: &HashMap<String, String>) -> impl Iterator<Item = (&String, &String)> {
    parameters.iter().filter(|(key, _)| !key.starts_with(RESERVED_PREFIX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(key: &str, value: &str) -> Result<VolumeParameters, Status> {
        VolumeParameters::parse(&[(key.to_owned(), value.to_owned())].into())
    }

    #[test]
    fn error_names_invalid_parameter() {
        assert_eq!(parse("replication", "2").expect("valid").replication, NonZeroU8::new(2));
        assert_eq!(parse("csi.storage.k8s.io/pv/name", "a").expect("valid"), VolumeParameters::default());
        let long = "x".repeat(MAX_NAME + 1);
        for (key, value) in [
            ("replication", "0"),
            ("replication", "256"),
            ("replication", "two"),
            ("storageClass", ""),
            ("storageClass", long.as_str()),
            ("key", ""),
            ("key", long.as_str()),
            ("replicas", "2"),
        ] {
            let error = parse(key, value).expect_err("invalid");
            assert!(error.code() == tonic::Code::InvalidArgument && error.message().contains(key), "{error}");
        }
    }
}
