//! Parses the XML documents of a source into trees.

use quick_xml::Reader;
use quick_xml::escape::resolve_predefined_entity;
use quick_xml::events::Event;

/// No document of S3 is nested more than six levels deep.
const MAX_DEPTH: usize = 16;
/// A page of 1,000 versions has about 15,000 elements.
const MAX_ELEMENTS: usize = 200_000;

#[derive(Debug, Default)]
pub(crate) struct XmlElement {
    pub(crate) name: String,
    pub(crate) text: String,
    pub(crate) children: Vec<XmlElement>,
}

impl XmlElement {
    /// Returns the root of a document. Fails if it is cut off.
    pub(crate) fn parse(document: &[u8]) -> Result<Self, String> {
        let mut reader = Reader::from_reader(document);
        reader.config_mut().expand_empty_elements = true;
        let mut open: Vec<Self> = Vec::new();
        let mut count = 0;
        loop {
            let text = match reader.read_event().map_err(|error| error.to_string())? {
                Event::Start(_) if open.len() == MAX_DEPTH || count == MAX_ELEMENTS => {
                    return Err("it has too many elements".to_owned());
                }
                Event::Start(start) => {
                    count += 1;
                    open.push(Self { name: start.local_name().as_ref().to_owned(), ..Self::default() });
                    continue;
                }
                Event::End(_) => {
                    let element = open.pop().ok_or("it is not XML")?;
                    let Some(parent) = open.last_mut() else { return Ok(element) };
                    parent.children.push(element);
                    continue;
                }
                Event::Eof => return Err("it is not complete XML".to_owned()),
                Event::Text(text) => (*text).to_owned(),
                Event::CData(text) => (*text).to_owned(),
                Event::GeneralRef(reference) => {
                    match reference.resolve_char_ref().map_err(|error| error.to_string())? {
                        Some(character) => character.to_string(),
                        None => resolve_predefined_entity(&reference).ok_or("it has an unknown entity")?.to_owned(),
                    }
                }
                Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => continue,
            };
            if let Some(element) = open.last_mut() {
                element.text.push_str(&text);
            }
        }
    }

    pub(crate) fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.children.iter().filter(move |child| child.name == name)
    }

    /// Returns the text of the first child with this name.
    pub(crate) fn field(&self, name: &str) -> Option<&str> {
        self.children.iter().find(|child| child.name == name).map(|child| child.text.as_str())
    }

    /// Returns the keys and values of a `Tagging` document.
    pub(crate) fn tags(&self) -> Vec<(String, String)> {
        let text = |tag: &Self, name| tag.field(name).unwrap_or_default().to_owned();
        self.all("TagSet").flat_map(|set| set.all("Tag")).map(|tag| (text(tag, "Key"), text(tag, "Value"))).collect()
    }

    /// Returns the element as a document, without attributes.
    pub(crate) fn to_xml(&self) -> String {
        let Self { name, text, children } = self;
        let content: String = children.iter().map(Self::to_xml).collect();
        format!(
            "<{name}>{}{content}</{name}>",
            if children.is_empty() { quick_xml::escape::escape(text) } else { "".into() }
        )
    }
}
