//! Lists of networks in settings: `["10.0.0.0/8", "192.0.2.7"]`.

use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

/// A list of IP networks. A single address counts as a network of one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub struct Networks(Vec<IpNet>);

impl Networks {
    pub fn contains(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        self.0.iter().any(|network| network.contains(&address))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl TryFrom<Vec<String>> for Networks {
    type Error = String;

    fn try_from(entries: Vec<String>) -> Result<Self, String> {
        let parse_network = |text: String| {
            let address = text.trim().parse::<IpAddr>().map(IpNet::from);
            let invalid_network = |_| format!("{text:?} is not a network; use the form 10.0.0.0/8, or an address");
            address.or_else(|_| text.trim().parse().map_err(invalid_network))
        };
        entries.into_iter().map(parse_network).collect::<Result<_, _>>().map(Self)
    }
}

impl From<Networks> for Vec<String> {
    fn from(networks: Networks) -> Self {
        networks.0.iter().map(ToString::to_string).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_parse_and_invalid_entries_are_reported() {
        let entries = ["10.0.0.7/8", " 192.0.2.7 ", "fd00::/8"].map(str::to_owned).to_vec();
        let networks = Networks::try_from(entries).expect("valid networks");
        for (address, expected) in [
            ("10.255.0.1", true),
            ("::ffff:10.0.0.1", true),
            ("192.0.2.7", true),
            ("192.0.2.8", false),
            ("fd12::1", true),
            ("::1", false),
        ] {
            assert_eq!(networks.contains(address.parse().expect("an address")), expected, "{address}");
        }
        for input in ["10.0.0.0/33", "example.com", "", "10.0.0.0/255.0.0.0"] {
            let error = Networks::try_from(vec![input.to_owned()]).expect_err("an invalid network must be rejected");
            assert!(error.contains(&format!("{input:?}")), "{error}");
        }
        assert!(!Networks::default().contains(IpAddr::from([127, 0, 0, 1])));
    }
}
