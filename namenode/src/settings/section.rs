//! A section of a configuration file whose many keys are fields of several structs, by topic. In the file the topics do not show.
//!
//! Serde could do this by `flatten`, but that loses the place of a wrong value, and accepts unknown keys.

use std::marker::PhantomData;

use serde::de::{DeserializeSeed, Deserializer, Error, Visitor};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize};

/// Declares the section, its topics, and of each key the type and the default.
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
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                let mut map = to.serialize_map(None)?;
                $($(<$type as $crate::settings::section::Value>::write(&self.$topic.$key, stringify!($key), &mut map)?;)+)+
                serde::ser::SerializeMap::end(map)
            }
        }

        impl<'de> serde::Deserialize<'de> for $Section {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                const KEYS: &[&str] = &[$($(stringify!($key),)+)+];

                struct Keys;

                impl<'de> serde::de::Visitor<'de> for Keys {
                    type Value = $Section;

                    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                        f.write_str("a section with settings")
                    }

                    fn visit_map<A: serde::de::MapAccess<'de>>(self, mut map: A) -> Result<$Section, A::Error> {
                        let mut section = $Section::default();
                        while let Some(key) = map.next_key_seed($crate::settings::section::Key(KEYS))? {
                            match key {
                                $($(stringify!($key) => {
                                    section.$topic.$key = map.next_value_seed($crate::settings::section::ValueSeed::new())?;
                                })+)+
                                _ => unreachable!("a key of the list"),
                            }
                        }
                        Ok(section)
                    }
                }

                from.deserialize_struct(stringify!($Section), KEYS, Keys)
            }
        }
    };
}

pub(super) use section;

/// Reads one of these keys.
pub(super) struct Key(pub(super) &'static [&'static str]);

impl<'de> DeserializeSeed<'de> for Key {
    type Value = &'static str;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<&'static str, D::Error> {
        from.deserialize_identifier(self)
    }
}

impl Visitor<'_> for Key {
    type Value = &'static str;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the name of a setting")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<&'static str, E> {
        self.0.iter().copied().find(|key| *key == name).ok_or_else(|| E::unknown_field(name, self.0))
    }
}

/// A type that a setting can have.
pub(super) trait Value: Sized {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error>;
    fn write<M: SerializeMap>(&self, key: &'static str, to: &mut M) -> Result<(), M::Error>;
}

/// Reads a [`Value`].
pub(super) struct ValueSeed<T>(PhantomData<T>);

impl<T> ValueSeed<T> {
    pub(super) fn new() -> Self {
        Self(PhantomData)
    }
}

impl<'de, T: Value> DeserializeSeed<'de> for ValueSeed<T> {
    type Value = T;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<T, D::Error> {
        T::read(from)
    }
}

impl Value for std::time::Duration {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        types::duration::deserialize(from)
    }

    fn write<M: SerializeMap>(&self, key: &'static str, to: &mut M) -> Result<(), M::Error> {
        #[derive(Serialize)]
        struct Text<'a>(#[serde(with = "types::duration")] &'a std::time::Duration);
        to.serialize_entry(key, &Text(self))
    }
}

/// Absent while it has no value.
impl<T: Serialize + for<'de> Deserialize<'de>> Value for Option<T> {
    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Deserialize::deserialize(from)
    }

    fn write<M: SerializeMap>(&self, key: &'static str, to: &mut M) -> Result<(), M::Error> {
        self.as_ref().map_or(Ok(()), |value| to.serialize_entry(key, value))
    }
}

/// For types that serde reads and writes as they are.
macro_rules! plain {
    ($($type:ty),+ $(,)?) => {$(
        impl Value for $type {
            fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                Deserialize::deserialize(from)
            }

            fn write<M: SerializeMap>(&self, key: &'static str, to: &mut M) -> Result<(), M::Error> {
                to.serialize_entry(key, self)
            }
        }
    )+};
}

plain!(u8, u32, u64, std::path::PathBuf, Vec<String>, types::ByteSize);
plain!(super::Durability, super::LocalAccess, super::Placement, super::Audit);
