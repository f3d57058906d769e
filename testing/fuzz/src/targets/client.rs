use client::objects::Properties;

/// What does not read counts as no properties, so that everything is accepted.
pub(crate) fn object_properties(input: &[u8]) -> bool {
    let properties = Properties::decode(input);
    assert_eq!(Properties::decode(&properties.encode()), properties);
    properties != Properties::default()
}
