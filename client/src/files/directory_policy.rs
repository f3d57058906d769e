//! Directory policies: the replication and the rack spread of files that are created below a directory.

use proto::v1;
use proto::v1::op::Kind as Op;

use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::{Error, Fault};
use crate::model::place::Place;
use crate::model::placement::{Copies, DirectorySetting, InForce, in_force, to_wire};
use crate::model::wire;

impl Attributes {
    /// Returns the replication and the spread of a file.
    pub fn copies(&self) -> Copies {
        Copies { replication: self.replication, spread: self.spread }
    }
}

impl Client {
    /// Sets or clears the replication or the spread for files created below a directory. Requires the superuser.
    ///
    /// A new file takes each of the two values from its nearest ancestor that sets it.
    pub async fn set_directory_policy(
        &self,
        place: impl Into<Place>,
        setting: DirectorySetting,
    ) -> Result<Attributes, Error> {
        use v1::set_directory_policy::Setting;
        let place = &place.into();
        let setting = match setting {
            DirectorySetting::Replication(count) => Setting::Replication(count.map_or(0, u32::from)),
            DirectorySetting::Spread(spread) => Setting::Spread(to_wire(spread).into()),
        };
        let op =
            v1::SetDirectoryPolicy { place: Some(wire::place(place)), setting: Some(setting), ..Default::default() };
        let result = self.send_update(Op::SetDirectoryPolicy(op), place).await;
        result.map_err(|fault| Error::new("set the policy of", place, fault))
    }

    /// Returns the effective policy for new files in a directory.
    pub async fn directory_policy(&self, place: impl Into<Place>) -> Result<InForce, Error> {
        let place = &place.into();
        let policy = self.fetch_effective_policy(place).await.and_then(|policy| in_force(&policy));
        policy.map_err(|fault| Error::new("show the policy of", place, fault))
    }

    pub(super) async fn fetch_effective_policy(&self, place: &Place) -> Result<v1::InForce, Fault> {
        let op = Op::FindDirectoryPolicy(v1::FindDirectoryPolicy { place: Some(wire::place(place)) });
        match self.0.metadata.call(op, Scope::Read).await?.0 {
            v1::reply::Result::InForce(policy) => Ok(policy),
            other => Err(Metadata::unexpected(&other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use types::Path;

    use super::*;
    use crate::model::placement::Spread;

    #[test]
    fn policy_reply_is_validated() {
        let reply = |replication, spread, path: &str| v1::InForce {
            replication,
            replication_from: path.into(),
            spread,
            spread_from: path.into(),
            ..Default::default()
        };
        let root = Path::root();
        let expected = InForce { replication: Some((2, root.clone())), spread: Some((Spread::Wide, root)) };
        assert_eq!(in_force(&reply(Some(2), 2, "/")).expect("the reply is valid"), expected);
        assert_eq!(in_force(&reply(None, 0, "//")).expect("an empty policy is valid"), InForce::default());
        for invalid in [reply(Some(256), 0, "/"), reply(None, 9, "/"), reply(Some(2), 0, "a/../b")] {
            assert!(in_force(&invalid).is_err(), "{invalid:?}");
        }
        for text in ["two-racks", "spread"] {
            assert_eq!(text.parse::<Spread>().expect("a valid spread").to_string(), text);
        }
        assert!("wide".parse::<Spread>().is_err());
    }
}
