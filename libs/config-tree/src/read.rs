//! A serde deserializer for the tree. Its errors carry the key and the origin of the offending value.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{self, DeserializeSeed, IntoDeserializer, Visitor};

use super::{ConfigNode, ConfigProblem, ConfigValue, ValueOrigin};

/// An error that is propagating up the tree. It keeps the innermost origin and collects keys from the inside out.
#[derive(Debug)]
pub(super) struct TreeDeserializeError {
    message: String,
    keys: Vec<String>,
    origin: Option<ValueOrigin>,
    /// Whether the message already contains the key, so that no keys are collected.
    names_key: bool,
}

impl TreeDeserializeError {
    fn with_location(mut self, key: Option<String>, origin: &ValueOrigin) -> Self {
        if !self.names_key {
            self.keys.extend(key);
        }
        self.origin.get_or_insert_with(|| origin.clone());
        self
    }

    pub(super) fn into_problem(mut self, fallback: &ValueOrigin) -> ConfigProblem {
        self.keys.reverse();
        ConfigProblem { origin: self.origin.unwrap_or_else(|| fallback.clone()), key: self.keys, message: self.message }
    }
}

impl fmt::Display for TreeDeserializeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for TreeDeserializeError {}

impl de::Error for TreeDeserializeError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self { message: message.to_string(), keys: Vec::new(), origin: None, names_key: false }
    }

    fn missing_field(field: &'static str) -> Self {
        Self::custom(format!("the key {field:?} is missing"))
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct NodeDeserializer<'n> {
    pub(super) node: &'n ConfigNode,
    /// The name of the table that is read, for messages.
    pub(super) section: Option<&'n str>,
}

impl<'n> NodeDeserializer<'n> {
    fn text(&self) -> Option<&'n str> {
        match &self.node.value {
            ConfigValue::Text(text) => Some(text.trim()),
            _ => None,
        }
    }

    fn table(self, table: &'n BTreeMap<String, ConfigNode>) -> TableAccess<'n> {
        TableAccess { entries: table.iter(), value: None }
    }

    /// Fails if the table has a key that is not in `known_keys`.
    fn check_keys(
        &self,
        table: &BTreeMap<String, ConfigNode>,
        known_keys: &'static [&'static str],
    ) -> Result<(), TreeDeserializeError> {
        let Some((key, node)) = table.iter().find(|(key, _)| !known_keys.contains(&key.as_str())) else {
            return Ok(());
        };
        let location = self.section.map(|name| format!(" in [{name}]")).unwrap_or_default();
        let advice = match closest_key(key, known_keys) {
            Some(suggestion) => format!("did you mean {suggestion:?}?"),
            None if known_keys.is_empty() => "this section has no keys".to_owned(),
            None => format!("known keys: {}", known_keys.join(", ")),
        };
        let message = format!("unknown key {key:?}{location}; {advice}");
        Err(TreeDeserializeError { message, keys: Vec::new(), origin: Some(node.origin.clone()), names_key: true })
    }
}

/// Returns the known key closest to `key`, if it is close enough to be a typo.
fn closest_key(key: &str, known_keys: &'static [&'static str]) -> Option<&'static str> {
    let distances = known_keys.iter().map(|name| (strsim::damerau_levenshtein(&key.to_lowercase(), name), *name));
    let (distance, name) = distances.min()?;
    (distance <= 1 + key.chars().count() / 3).then_some(name)
}

/// Defines the methods for scalar types, which parse untyped text as the requested type.
macro_rules! deserialize_scalars {
    ($($method:ident => $visit:ident: $type:ty, $expected:literal;)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeDeserializeError> {
            match self.text() {
                Some(text) => match text.parse::<$type>() {
                    Ok(value) => visitor.$visit(value),
                    Err(_) => Err(de::Error::custom(format!(concat!("{:?} is not ", $expected), text))),
                },
                None => self.deserialize_any(visitor),
            }
        })*
    };
}

impl<'de> de::Deserializer<'de> for NodeDeserializer<'_> {
    type Error = TreeDeserializeError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeDeserializeError> {
        match &self.node.value {
            ConfigValue::Boolean(boolean) => visitor.visit_bool(*boolean),
            ConfigValue::Integer(integer) => match u64::try_from(*integer) {
                Ok(positive) => visitor.visit_u64(positive),
                Err(_) => visitor.visit_i64(*integer),
            },
            ConfigValue::Float(float) => visitor.visit_f64(*float),
            ConfigValue::String(text) => visitor.visit_str(text),
            ConfigValue::Text(text) => visitor.visit_str(text.trim()),
            ConfigValue::Array(nodes) => visitor.visit_seq(ArrayAccess { entries: nodes.iter() }),
            ConfigValue::Table(table) => visitor.visit_map(self.table(table)),
        }
    }

    deserialize_scalars! {
        deserialize_bool => visit_bool: bool, "true or false";
        deserialize_i8 => visit_i8: i8, "a whole number in range";
        deserialize_i16 => visit_i16: i16, "a whole number in range";
        deserialize_i32 => visit_i32: i32, "a whole number in range";
        deserialize_i64 => visit_i64: i64, "a whole number in range";
        deserialize_u8 => visit_u8: u8, "a whole number in range";
        deserialize_u16 => visit_u16: u16, "a whole number in range";
        deserialize_u32 => visit_u32: u32, "a whole number in range";
        deserialize_u64 => visit_u64: u64, "a whole number in range";
        deserialize_f32 => visit_f32: f32, "a number";
        deserialize_f64 => visit_f64: f64, "a number";
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeDeserializeError> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, TreeDeserializeError> {
        visitor.visit_newtype_struct(self)
    }

    /// Splits untyped text at commas.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TreeDeserializeError> {
        match self.text() {
            Some(text) => {
                let nodes: Vec<_> = split_list(text)
                    .map(|part| ConfigNode {
                        value: ConfigValue::Text(part.to_owned()),
                        origin: self.node.origin.clone(),
                    })
                    .collect();
                visitor.visit_seq(ArrayAccess { entries: nodes.iter() })
            }
            None if matches!(self.node.value, ConfigValue::Table(_)) => Err(de::Error::custom(
                "expected a list; write the name of each of its sections in double brackets, as in [[name]]",
            )),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TreeDeserializeError> {
        match &self.node.value {
            ConfigValue::Table(table) => {
                self.check_keys(table, fields)?;
                visitor.visit_map(self.table(table))
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TreeDeserializeError> {
        match &self.node.value {
            ConfigValue::String(text) => visitor.visit_enum(text.as_str().into_deserializer()),
            ConfigValue::Text(text) => visitor.visit_enum(text.trim().into_deserializer()),
            _ => Err(de::Error::custom("expected a quoted string")),
        }
    }

    serde::forward_to_deserialize_any! {
        i128 u128 char str string bytes byte_buf unit unit_struct tuple tuple_struct map identifier ignored_any
    }
}

struct ArrayAccess<'n> {
    entries: std::slice::Iter<'n, ConfigNode>,
}

impl<'de> de::SeqAccess<'de> for ArrayAccess<'_> {
    type Error = TreeDeserializeError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, TreeDeserializeError> {
        let Some(node) = self.entries.next() else { return Ok(None) };
        seed.deserialize(NodeDeserializer { node, section: None })
            .map(Some)
            .map_err(|error| error.with_location(None, &node.origin))
    }
}

struct TableAccess<'n> {
    entries: std::collections::btree_map::Iter<'n, String, ConfigNode>,
    value: Option<(&'n str, &'n ConfigNode)>,
}

impl<'de> de::MapAccess<'de> for TableAccess<'_> {
    type Error = TreeDeserializeError;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, TreeDeserializeError> {
        let Some((key, node)) = self.entries.next() else { return Ok(None) };
        self.value = Some((key, node));
        seed.deserialize(key.as_str().into_deserializer()).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, TreeDeserializeError> {
        let (key, node) = self.value.take().expect("next_key_seed is called first");
        seed.deserialize(NodeDeserializer { node, section: Some(key) })
            .map_err(|error| error.with_location(Some(key.to_owned()), &node.origin))
    }
}

/// Returns the items of a list in a variable or an option. It may be written as in a file: in brackets, and with quotes.
fn split_list(text: &str) -> impl Iterator<Item = &str> {
    const QUOTES: [char; 2] = ['"', '\''];
    let inner = text.trim().strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    // An IPv6 address has brackets too.
    let inner = inner.filter(|inner| inner.contains(QUOTES) || !inner.contains(':'));
    let items = inner.unwrap_or(text).split(',').map(str::trim).filter(|item| !item.is_empty());
    items.map(move |item| if inner.is_some() { item.trim_matches(QUOTES) } else { item })
}

#[cfg(test)]
mod tests {
    use super::split_list;

    #[test]
    fn list_may_have_brackets_and_quotes() {
        for text in ["a,b", " a, b,", "[a, b]", r#"["a","b"]"#, "['a', 'b']"] {
            assert!(split_list(text).eq(["a", "b"]), "{text}");
        }
        assert!(split_list("[::1],[::2]").eq(["[::1]", "[::2]"]) && split_list(r#"["[::1]:1"]"#).eq(["[::1]:1"]));
        assert_eq!(split_list("[]").count(), 0);
    }
}
