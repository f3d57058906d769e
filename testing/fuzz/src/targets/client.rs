use client::objects::Properties;

/// Fuzzes stored object properties. Invalid input decodes to the default, which counts as rejected.
pub(crate) fn object_properties(input: &[u8]) -> bool {
    let properties = Properties::decode(input);
    assert_eq!(Properties::decode(&properties.encode()), properties);
    properties != Properties::default()
}
