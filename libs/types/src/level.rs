//! The cluster level.

use std::fmt;

use minicbor::decode::Error as DecodeError;
use minicbor::encode::{Error as EncodeError, Write};
use minicbor::{Decode, Decoder, Encode, Encoder};

/// The version of formats and commands that all nodes of a cluster support. An operator raises it after upgrading every
/// node, and it never decreases. Nothing that needs a higher level is stored or sent.
///
/// As the last field of a stored struct, [`FIRST`](Self::FIRST) is omitted, which matches the encoding of that release.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterLevel(u32);

impl ClusterLevel {
    /// The level of release 0.1.0, and of every node that does not report one.
    pub const FIRST: Self = Self(1);
    /// The highest level that this program supports. All lower levels are supported too.
    pub const HIGHEST: Self = Self(5);
    /// The level from which a cluster has groups, subjects and logins.
    pub const SIGN_ON: Self = Self(4);

    pub const fn new(level: u32) -> Self {
        Self(level)
    }

    /// Converts a level from a message. Zero comes from programs that predate levels, and means [`FIRST`](Self::FIRST).
    pub const fn reported(level: u32) -> Self {
        if level == 0 { Self::FIRST } else { Self(level) }
    }

    pub const fn get(self) -> u32 {
        self.0
    }
}

impl Default for ClusterLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for ClusterLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl<C> Encode<C> for ClusterLevel {
    fn encode<W: Write>(&self, encoder: &mut Encoder<W>, _: &mut C) -> Result<(), EncodeError<W::Error>> {
        encoder.u32(self.0)?.ok()
    }

    fn is_nil(&self) -> bool {
        *self == Self::FIRST
    }
}

impl<'b, C> Decode<'b, C> for ClusterLevel {
    fn decode(decoder: &mut Decoder<'b>, _: &mut C) -> Result<Self, DecodeError> {
        decoder.u32().map(Self)
    }

    fn nil() -> Option<Self> {
        Some(Self::FIRST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Encode, Decode)]
    struct RowWithLevel {
        #[n(0)]
        number: u8,
        #[n(1)]
        level: ClusterLevel,
    }

    #[test]
    fn first_level_is_not_stored() {
        for (level, golden) in [(ClusterLevel::FIRST, &b"\x81\x07"[..]), (ClusterLevel::new(2), b"\x82\x07\x02")] {
            let row = RowWithLevel { number: 7, level };
            assert_eq!(minicbor::to_vec(&row).expect("written"), golden);
            assert_eq!(minicbor::decode::<RowWithLevel>(golden).expect("read"), row);
        }
    }

    #[test]
    fn missing_level_means_first() {
        assert_eq!(ClusterLevel::reported(0), ClusterLevel::FIRST);
        assert_eq!(ClusterLevel::reported(3), ClusterLevel::new(3));
    }
}
