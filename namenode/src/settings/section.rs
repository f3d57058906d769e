//! A macro for a flat configuration section whose keys are grouped by topic into several structs.
//!
//! Serde's `flatten` could do this, but it loses the position of an invalid value and accepts unknown keys.

use std::marker::PhantomData;

use serde::de::{DeserializeSeed, Deserializer, Error, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize};

/// Declares a section, its topics, and the type and default of each key.
macro_rules! section {
    (
        $(#[$section_doc:meta])*
        pub struct $Section:ident {$(
            $(#[$topic_doc:meta])*
            $topic:ident: $Topic:ident {$(
                $(#[$key_doc:meta])*
                $key:ident: $type:ty = $default:expr,
            )+}
        )+}
    ) => {
        $(#[$section_doc])*
        #[derive(Debug, Clone, Default)]
        pub struct $Section {$(
            $(#[$topic_doc])*
            pub $topic: $Topic,
        )+}

        $(
            $(#[$topic_doc])*
            #[derive(Debug, Clone)]
            pub struct $Topic {$(
                $(#[$key_doc])*
                pub $key: $type,
            )+}

            impl Default for $Topic {
                fn default() -> Self {
                    Self { $($key: $default,)+ }
                }
            }
        )+

        impl serde::Serialize for $Section {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                let mut map = serializer.serialize_map(None)?;
                $($(<$type as $crate::settings::section::SettingValue>::write(&self.$topic.$key, stringify!($key), &mut map)?;)+)+
                serde::ser::SerializeMap::end(map)
            }
        }

        impl<'de> serde::Deserialize<'de> for $Section {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                const KEYS: &[&str] = &[$($(stringify!($key),)+)+];

                struct SectionVisitor;

                impl<'de> serde::de::Visitor<'de> for SectionVisitor {
                    type Value = $Section;

                    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        f.write_str("a section with settings")
                    }

                    fn visit_map<A: serde::de::MapAccess<'de>>(self, mut map: A) -> Result<$Section, A::Error> {
                        let mut section = $Section::default();
                        while let Some(key) = map.next_key_seed($crate::settings::section::KeySeed(KEYS))? {
                            match key {
                                $($(stringify!($key) => {
                                    section.$topic.$key = map.next_value_seed($crate::settings::section::ValueSeed::new())?;
                                })+)+
                                _ => unreachable!("KeySeed accepts only listed keys"),
                            }
                        }
                        Ok(section)
                    }
                }

                deserializer.deserialize_struct(stringify!($Section), KEYS, SectionVisitor)
            }
        }
    };
}

pub(super) use section;

/// Deserializes a key, and rejects it unless it is in the list.
pub(super) struct KeySeed(pub(super) &'static [&'static str]);

impl<'de> DeserializeSeed<'de> for KeySeed {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<&'static str, D::Error> {
        deserializer.deserialize_identifier(self)
    }
}

impl Visitor<'_> for KeySeed {
    type Value = &'static str;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the name of a setting")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<&'static str, E> {
        self.0.iter().copied().find(|key| *key == name).ok_or_else(|| E::unknown_field(name, self.0))
    }
}

/// A type that a setting can have.
pub(super) trait SettingValue: Sized {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
    fn write<M: SerializeMap>(&self, key: &'static str, serializer: &mut M) -> Result<(), M::Error>;
}

/// Deserializes a [`SettingValue`].
pub(super) struct ValueSeed<T>(PhantomData<T>);

impl<T> ValueSeed<T> {
    pub(super) fn new() -> Self {
        Self(PhantomData)
    }
}

impl<'de, T: SettingValue> DeserializeSeed<'de> for ValueSeed<T> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<T, D::Error> {
        T::read(deserializer)
    }
}

impl SettingValue for std::time::Duration {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        types::duration::deserialize(deserializer)
    }

    fn write<M: SerializeMap>(&self, key: &'static str, serializer: &mut M) -> Result<(), M::Error> {
        #[derive(Serialize)]
        struct Text<'a>(#[serde(with = "types::duration")] &'a std::time::Duration);
        serializer.serialize_entry(key, &Text(self))
    }
}

/// An unset option is omitted from the output.
impl<T: Serialize + for<'de> Deserialize<'de>> SettingValue for Option<T> {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Deserialize::deserialize(deserializer)
    }

    fn write<M: SerializeMap>(&self, key: &'static str, serializer: &mut M) -> Result<(), M::Error> {
        self.as_ref().map_or(Ok(()), |value| serializer.serialize_entry(key, value))
    }
}

/// Implements [`SettingValue`] for types whose own serde implementation is used.
macro_rules! impl_via_serde {
    ($($type:ty),+ $(,)?) => {$(
        impl SettingValue for $type {
            fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                Deserialize::deserialize(deserializer)
            }

            fn write<M: SerializeMap>(&self, key: &'static str, serializer: &mut M) -> Result<(), M::Error> {
                serializer.serialize_entry(key, self)
            }
        }
    )+};
}

impl_via_serde!(u8, u32, u64, std::path::PathBuf, Vec<String>, types::ByteSize);
impl_via_serde!(super::DefaultDurability, super::LocalAccess, super::Placement, super::Audit);
