//! Converts between `object_store` attributes and the stored properties, which S3 clients see too.

use client::objects::{Found, Objects, Properties, TAGS};
use object_store::path::Path;
use object_store::{Attribute, AttributeValue, Attributes, Result, TagSet};
use types::Code;

use crate::error::{not_supported, store_error};

const STANDARD: &str = "STANDARD";

pub(crate) fn to_properties(attributes: &Attributes) -> Result<Properties> {
    let mut properties = Properties::default();
    for (attribute, value) in attributes {
        let value = value.as_ref().to_owned();
        match attribute {
            Attribute::ContentType => properties.content_type = Some(value),
            Attribute::CacheControl => properties.cache_control = Some(value),
            Attribute::ContentDisposition => properties.content_disposition = Some(value),
            Attribute::ContentEncoding => properties.content_encoding = Some(value),
            Attribute::ContentLanguage => properties.content_language = Some(value),
            Attribute::Metadata(name) => {
                properties.metadata.insert(name.to_ascii_lowercase(), value);
            }
            // The storage class is not a property; see `with_storage_class`.
            Attribute::StorageClass => {}
            other => return Err(not_supported(&format!("the attribute {other:?} with the value {value:?}"))),
        }
    }
    Ok(properties)
}

/// Returns an object API whose new objects get the storage class in the attributes, if they name one.
pub(crate) async fn with_storage_class(objects: &Objects, location: &Path, attributes: &Attributes) -> Result<Objects> {
    let Some(class) = attributes.get(&Attribute::StorageClass) else { return Ok(objects.clone()) };
    match objects.with_storage_class(class).await {
        // Below cluster level 3, all objects have this class.
        Err(error) if error.code() == Code::NotSupported && class.as_ref() == STANDARD => Ok(objects.clone()),
        objects => objects.map_err(|error| store_error(location, error)),
    }
}

/// Returns the attributes of a stored object.
pub(crate) fn from_object(object: &Found) -> Attributes {
    let properties = Properties::decode(&object.properties);
    let mut attributes = Attributes::new();
    for (attribute, value) in [
        (Attribute::ContentType, properties.content_type),
        (Attribute::CacheControl, properties.cache_control),
        (Attribute::ContentDisposition, properties.content_disposition),
        (Attribute::ContentEncoding, properties.content_encoding),
        (Attribute::ContentLanguage, properties.content_language),
    ] {
        if let Some(value) = value {
            attributes.insert(attribute, AttributeValue::from(value));
        }
    }
    for (name, value) in properties.metadata {
        attributes.insert(Attribute::Metadata(name.into()), AttributeValue::from(value));
    }
    attributes
}

/// Returns the extended attribute that stores the tags, or nothing if there are none.
pub(crate) fn tags_to_xattrs(tags: &TagSet) -> Vec<(Vec<u8>, Vec<u8>)> {
    match tags.encoded() {
        "" => Vec::new(),
        encoded => vec![(TAGS.to_vec(), encoded.as_bytes().to_vec())],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_become_properties() {
        let attributes = Attributes::from_iter([
            (Attribute::ContentType, "text/html"),
            (Attribute::CacheControl, "no-store"),
            (Attribute::ContentEncoding, "gzip"),
            (Attribute::ContentLanguage, "mi"),
            (Attribute::ContentDisposition, "inline"),
            (Attribute::Metadata("key".into()), "value"),
        ]);
        let properties = to_properties(&attributes).expect("all attributes are supported");
        assert_eq!(properties.metadata["key"], "value");
        assert_eq!(properties.content_type.as_deref(), Some("text/html"));
        let class = Attributes::from_iter([(Attribute::StorageClass, "STANDARD_IA")]);
        assert_eq!(to_properties(&class).ok(), Some(Properties::default()));
        let mut tags = TagSet::default();
        assert_eq!(tags_to_xattrs(&tags), Vec::new());
        tags.push("a b", "1");
        assert_eq!(tags_to_xattrs(&tags), vec![(TAGS.to_vec(), tags.encoded().as_bytes().to_vec())]);
    }
}
