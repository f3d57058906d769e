//! Builds operations of every kind from the descriptors of the protocol, so that a new kind needs no code here.

use std::collections::{BTreeMap, HashMap};

use anyhow::{Context as _, Result};
use integration_tests::Pattern;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use proto::v1;

/// The values from which a field chooses. The first two are the likeliest to be valid, and the others are limits of the manual.
const NUMBERS: [u64; 5] = [0, 1, 2, 3, 0o644];
const LENGTHS: [usize; 9] = [0, 3, 16, 32, 255, 1024, 4095, 16_000, 64 << 10];
const COUNTS: [usize; 5] = [0, 1, 16, 256, 10_000];
const MAX_LIST_BYTES: usize = 1 << 20;
/// Some messages contain themselves.
const MAX_DEPTH: usize = 6;
const OPERATION: &str = ".ashlar.v1.Op";

/// The messages of the protocol, by their full names.
pub(crate) struct ProtocolSchema(HashMap<String, DescriptorProto>);

impl ProtocolSchema {
    pub(crate) fn load() -> Result<Self> {
        let mut schema = Self(HashMap::new());
        for file in FileDescriptorSet::decode(proto::DESCRIPTORS)?.file {
            schema.add(&format!(".{}", file.package()), &file.message_type);
        }
        Ok(schema)
    }

    fn add(&mut self, scope: &str, messages: &[DescriptorProto]) {
        for message in messages {
            let name = format!("{scope}.{}", message.name());
            self.add(&name, &message.nested_type);
            self.0.insert(name, message.clone());
        }
    }

    /// Returns the field of each kind of operation.
    pub(crate) fn kinds(&self) -> Vec<&FieldDescriptorProto> {
        self.0[OPERATION].field.iter().filter(|field| field.oneof_index.is_some()).collect()
    }
}

/// The choice for each field of an operation, by the path of field numbers. Choices are made when they are first needed.
#[derive(Debug, Clone)]
pub(crate) struct OperationShape {
    choices: BTreeMap<Vec<i32>, usize>,
    seed: u64,
}

impl OperationShape {
    pub(crate) const fn new(seed: u64) -> Self {
        Self { choices: BTreeMap::new(), seed }
    }

    /// Returns a shape that differs in one choice.
    pub(crate) fn varied(&self, seed: u64) -> Self {
        let mut shape = Self { seed, ..self.clone() };
        let (position, choice) = (shape.draw() % self.choices.len().max(1), shape.draw());
        shape.choices.values_mut().skip(position).take(1).for_each(|old| *old = choice);
        shape
    }

    pub(crate) fn build(&mut self, schema: &ProtocolSchema, kind: &FieldDescriptorProto) -> Result<v1::Op> {
        let bytes = self.encode_value(schema, kind, &[kind.number()]);
        v1::Op::decode(&bytes[..]).context("the descriptors do not match the messages")
    }

    fn draw(&mut self) -> usize {
        let bytes = Pattern(self.seed).bytes(0, 8);
        self.seed = bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte));
        (self.seed >> 16) as usize
    }

    /// Returns a number below `count`. A first choice is usually one of the first `likely` ones.
    fn choose(&mut self, path: &[i32], likely: usize, count: usize) -> usize {
        let first = if self.draw().is_multiple_of(8) { self.draw() } else { self.draw() % likely };
        *self.choices.entry(path.to_vec()).or_insert(first) % count
    }

    fn encode_message(&mut self, schema: &ProtocolSchema, message: &DescriptorProto, path: &[i32]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for field in message.field.iter().filter(|_| path.len() <= MAX_DEPTH) {
            // Choices that are not values have negative numbers: that of the field, or of the first one of its oneof.
            let siblings = message
                .field
                .iter()
                .filter(|other| other.oneof_index.is_some() && other.oneof_index == field.oneof_index);
            let siblings: Vec<i32> = siblings.map(FieldDescriptorProto::number).collect();
            let presence = [path, &[-siblings.first().copied().unwrap_or(field.number())]].concat();
            let count = if field.label() == Label::Repeated {
                COUNTS[self.choose(&presence, 2, COUNTS.len())]
            } else if siblings.len() > 1 {
                usize::from(siblings[self.choose(&presence, siblings.len(), siblings.len())] == field.number())
            } else if siblings.len() == 1 || field.r#type() == Type::Message {
                self.choose(&presence, 3, 3).min(1)
            } else {
                1
            };
            if count > 0 {
                let value = self.encode_value(schema, field, &[path, &[field.number()]].concat());
                bytes.extend(value.repeat(count.min(MAX_LIST_BYTES / value.len().max(1)).max(1)));
            }
        }
        bytes
    }

    /// Encodes one value of a field with its key.
    fn encode_value(&mut self, schema: &ProtocolSchema, field: &FieldDescriptorProto, path: &[i32]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let tag = field.number().unsigned_abs();
        let content = match field.r#type() {
            Type::Message => self.encode_message(schema, &schema.0[field.type_name()], path),
            Type::Bytes | Type::String => filler(LENGTHS[self.choose(path, 2, LENGTHS.len())]),
            Type::Double | Type::Float | Type::Fixed32 | Type::Fixed64 | Type::Sfixed32 | Type::Sfixed64 => {
                return bytes;
            }
            _ => {
                encode_key(tag, WireType::Varint, &mut bytes);
                encode_varint(NUMBERS[self.choose(path, 2, NUMBERS.len())], &mut bytes);
                return bytes;
            }
        };
        encode_key(tag, WireType::LengthDelimited, &mut bytes);
        encode_varint(content.len() as u64, &mut bytes);
        [bytes, content].concat()
    }
}

/// Returns a text that is a valid name up to 255 bytes, and a valid path beyond.
fn filler(length: usize) -> Vec<u8> {
    (1..=length).map(|position| if length > 255 && position.is_multiple_of(255) { b'/' } else { b'a' }).collect()
}
