//! Sizes, offsets and times.

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// The error for text that is not a size.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a size; write a number with an optional unit, such as 128MiB, 1.5GiB or 512")]
pub struct ParseUnitError {
    text: String,
}

macro_rules! bytes {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode, Default)]
        #[cbor(transparent)]
        pub struct $name(#[n(0)] u64);

        impl $name {
            pub const ZERO: Self = Self(0);

            pub const fn new(bytes: u64) -> Self {
                Self(bytes)
            }

            pub const fn get(self) -> u64 {
                self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    };
}

bytes!(
    /// A number of bytes: a length, a capacity, a budget. Prints exactly: `128MiB`, `1000B`.
    ByteSize
);
bytes!(
    /// A position in a file, in bytes from its start.
    FileOffset
);
bytes!(
    /// A position in a block, in bytes from its start.
    BlockOffset
);

/// Units from the largest to the smallest.
const UNITS: [(u64, &str); 5] =
    [(1 << 50, "PiB"), (1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];

/// The maximum number of decimal places in a size.
const MAX_DECIMALS: usize = 6;

impl ByteSize {
    pub const fn kib(count: u64) -> Self {
        Self(count << 10)
    }

    pub const fn mib(count: u64) -> Self {
        Self(count << 20)
    }

    pub const fn gib(count: u64) -> Self {
        Self(count << 30)
    }

    /// Formats the size with three significant digits and a binary unit, such as `1.25GiB`.
    pub fn human(self) -> String {
        for (unit, name) in UNITS {
            if self.0 >= unit {
                let value = self.0 as f64 / unit as f64;
                let digits = if value >= 100.0 {
                    0
                } else if value >= 10.0 {
                    1
                } else {
                    2
                };
                return format!("{value:.digits$}{name}");
            }
        }
        format!("{}B", self.0)
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match UNITS.iter().find(|(unit, _)| self.0 >= *unit && self.0.is_multiple_of(*unit)) {
            Some((unit, name)) => write!(f, "{}{name}", self.0 / unit),
            None => write!(f, "{}B", self.0),
        }
    }
}

impl fmt::Display for FileOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "+{}", self.0)
    }
}

impl fmt::Display for BlockOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "+{}", self.0)
    }
}

impl FromStr for ByteSize {
    type Err = ParseUnitError;

    /// Parses a size. `KiB`..`PiB` and `K`..`P` are powers of two, and `KB`..`PB` powers of ten. Units are
    /// case-insensitive.
    fn from_str(text: &str) -> Result<Self, ParseUnitError> {
        let parse_error = || ParseUnitError { text: text.to_owned() };
        let trimmed = text.trim();
        let digits = trimmed.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.').count();
        let (number, unit) = trimmed.split_at(digits);
        let scale: u64 = match unit.trim_start().to_ascii_lowercase().as_str() {
            "" | "b" => 1,
            "kib" | "k" => 1 << 10,
            "mib" | "m" => 1 << 20,
            "gib" | "g" => 1 << 30,
            "tib" | "t" => 1 << 40,
            "pib" | "p" => 1 << 50,
            "kb" => 1_000,
            "mb" => 1_000_000,
            "gb" => 1_000_000_000,
            "tb" => 1_000_000_000_000,
            "pb" => 1_000_000_000_000_000,
            _ => return Err(parse_error()),
        };
        let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
        if fraction.is_empty() || fraction.len() > MAX_DECIMALS || (scale == 1 && fraction != "0") {
            return Err(parse_error());
        }
        let parse_digits = |digits: &str| digits.parse::<u64>().map(u128::from).map_err(|_| parse_error());
        let bytes = parse_digits(whole)? * u128::from(scale)
            + parse_digits(fraction)? * u128::from(scale) / 10_u128.pow(fraction.len() as u32);
        u64::try_from(bytes).map(Self).map_err(|_| parse_error())
    }
}

/// Serializes as a number of bytes. Deserialization also accepts text with a unit.
impl Serialize for ByteSize {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u64(self.0)
    }
}

impl<'de> Deserialize<'de> for ByteSize {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Visitor;
        impl serde::de::Visitor<'_> for Visitor {
            type Value = ByteSize;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a size such as \"128MiB\" or a number of bytes")
            }

            fn visit_u64<E: serde::de::Error>(self, bytes: u64) -> Result<ByteSize, E> {
                Ok(ByteSize(bytes))
            }

            fn visit_i64<E: serde::de::Error>(self, bytes: i64) -> Result<ByteSize, E> {
                u64::try_from(bytes).map(ByteSize).map_err(|_| E::custom("a size must not be negative"))
            }

            fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<ByteSize, E> {
                text.parse().map_err(E::custom)
            }
        }
        deserializer.deserialize_any(Visitor)
    }
}

/// A wall-clock time in nanoseconds since 1970-01-01 UTC, between the years 1677 and 2262. It is assigned by a leader
/// or read from a file system, and never compared with a local clock for a timeout.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Serialize, Deserialize, Default, Debug)]
#[cbor(transparent)]
#[serde(transparent)]
pub struct Timestamp(#[n(0)] i64);

impl Timestamp {
    pub const EPOCH: Self = Self(0);

    /// Creates a timestamp from nanoseconds since the epoch, saturating at the latest representable time.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(if nanos > i64::MAX as u64 { i64::MAX } else { nanos as i64 })
    }

    /// Returns the nanoseconds since the epoch, or zero for earlier times, which only applications set.
    pub const fn nanos(self) -> u64 {
        if self.0 < 0 { 0 } else { self.0 as u64 }
    }

    pub const fn from_signed_nanos(nanos: i64) -> Self {
        Self(nanos)
    }

    pub const fn signed_nanos(self) -> i64 {
        self.0
    }

    /// Adds `duration`, saturating at the latest representable time.
    pub const fn saturating_add(self, duration: std::time::Duration) -> Self {
        let nanos = duration.as_nanos();
        Self(self.0.saturating_add(if nanos > i64::MAX as u128 { i64::MAX } else { nanos as i64 }))
    }

    /// Returns the time elapsed since `earlier`, or zero if that is later than `self`.
    pub const fn since(self, earlier: Self) -> std::time::Duration {
        if self.0 <= earlier.0 {
            return std::time::Duration::ZERO;
        }
        std::time::Duration::from_nanos(self.0.abs_diff(earlier.0))
    }
}

/// Older releases wrote times up to the year 2554. They saturate when decoded.
impl<'b, C> Decode<'b, C> for Timestamp {
    fn decode(d: &mut minicbor::Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
        let nanos = i128::from(d.int()?);
        Ok(Self(i64::try_from(nanos).unwrap_or(if nanos < 0 { i64::MIN } else { i64::MAX })))
    }
}

impl From<std::time::SystemTime> for Timestamp {
    /// Converts a system time, clamping it to the representable range.
    fn from(time: std::time::SystemTime) -> Self {
        let nanos = |duration: std::time::Duration| i64::try_from(duration.as_nanos());
        Self(match time.duration_since(std::time::UNIX_EPOCH) {
            Ok(elapsed) => nanos(elapsed).unwrap_or(i64::MAX),
            Err(error) => nanos(error.duration()).map_or(i64::MIN, |nanos| -nanos),
        })
    }
}

impl From<Timestamp> for std::time::SystemTime {
    fn from(time: Timestamp) -> Self {
        let distance = std::time::Duration::from_nanos(time.0.unsigned_abs());
        if time.0 < 0 { std::time::UNIX_EPOCH - distance } else { std::time::UNIX_EPOCH + distance }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn sizes_round_trip_through_text(bytes: u64) {
            prop_assert_eq!(ByteSize::new(bytes).to_string().parse(), Ok(ByteSize::new(bytes)));
        }
    }

    #[test]
    fn timestamps_round_trip_through_system_time_and_cbor() {
        for nanos in [0, 1, -1, -1_500_000_000, 1_234_567_890_123_456_789, i64::MIN, i64::MAX] {
            let time = Timestamp::from_signed_nanos(nanos);
            assert_eq!(Timestamp::from(std::time::SystemTime::from(time)), time);
            let bytes = minicbor::to_vec(time).expect("writing to memory does not fail");
            assert_eq!(minicbor::decode::<Timestamp>(&bytes).expect("the timestamp decodes"), time);
        }
        // An older release's value: the CBOR header of a 64-bit integer, and its bytes.
        let legacy_bytes = [&[0x1b][..], &u64::MAX.to_be_bytes()].concat();
        let max_time: Timestamp = minicbor::decode(&legacy_bytes).expect("an out-of-range timestamp still decodes");
        assert_eq!(max_time, Timestamp::from_signed_nanos(i64::MAX));
        let elapsed = Timestamp::EPOCH.since(Timestamp::from_signed_nanos(-5));
        assert_eq!((elapsed, Timestamp::from_signed_nanos(-5).nanos()), (std::time::Duration::from_nanos(5), 0));
    }

    #[test]
    fn common_spellings_of_sizes_parse() {
        assert_eq!("128MiB".parse(), Ok(ByteSize::mib(128)));
        assert_eq!("4 K".parse(), Ok(ByteSize::kib(4)));
        assert_eq!("2GB".parse(), Ok(ByteSize::new(2_000_000_000)));
        assert_eq!(ByteSize::mib(128).to_string(), "128MiB");
        assert_eq!(ByteSize::new(1_288_490_188).human(), "1.20GiB");
        for (text, size) in [("10m", 10 << 20), ("64mb", 64_000_000), ("4mib", 4 << 20), ("1 Gib", 1 << 30), ("7b", 7)]
        {
            assert_eq!(text.parse(), Ok(ByteSize::new(size)), "{text}");
        }
        for (text, size) in [("1.5GiB", 3 << 29), ("1.05k", 1075), ("0.5kB", 500), ("1.0", 1), ("1.25PiB", 5 << 48)] {
            assert_eq!(text.parse(), Ok(ByteSize::new(size)), "{text}");
        }
        for text in [
            "",
            "MiB",
            "-1",
            "1.5",
            "1.5B",
            "1,5GiB",
            ".5G",
            "1.G",
            "1..5G",
            "1XB",
            "99999999999999999999",
            "999999PiB",
        ] {
            assert!(text.parse::<ByteSize>().is_err(), "{text}");
        }
    }
}
