//! Refuses XML that `s3s` would accept and misread: it skips stray text, and reads a number up to its first other character.

use quick_xml::Reader;
use quick_xml::escape::escape;
use quick_xml::events::Event;

/// The elements below the root whose content is other elements. A filter with plain text would match every object.
const CONTAINERS: [&str; 23] = [
    "AbortIncompleteMultipartUpload",
    "AccessControlList",
    "And",
    "ApplyServerSideEncryptionByDefault",
    "CORSRule",
    "CloudFunctionConfiguration",
    "DefaultRetention",
    "Expiration",
    "Filter",
    "FilterRule",
    "Grant",
    "Grantee",
    "NoncurrentVersionExpiration",
    "NoncurrentVersionTransition",
    "Object",
    "Part",
    "QueueConfiguration",
    "Rule",
    "S3Key",
    "Tag",
    "TagSet",
    "TopicConfiguration",
    "Transition",
];
const NUMBERS: [&str; 10] = [
    "Days",
    "DaysAfterInitiation",
    "MaxAgeSeconds",
    "NewerNoncurrentVersions",
    "NoncurrentDays",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
    "PartNumber",
    "Size",
    "Years",
];
/// No document of S3 is nested more than six levels deep.
const MAX_DEPTH: usize = 32;
/// The number of characters of a name that a message quotes.
const MAX_QUOTED: usize = 64;

/// The place and the cause of a refusal.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("Line {line} of the document: {cause}.")]
pub(crate) struct XmlProblem {
    line: usize,
    cause: String,
}

#[derive(Debug, Default)]
struct OpenElement {
    name: String,
    text: String,
    has_children: bool,
}

impl OpenElement {
    fn check(&self, is_root: bool) -> Result<(), String> {
        let Self { name, text, has_children } = self;
        if (is_root || *has_children || CONTAINERS.contains(&name.as_str())) && !text.trim().is_empty() {
            return Err(format!("<{name}> has text, but may contain only elements"));
        }
        if NUMBERS.contains(&name.as_str()) && text.trim_end().parse::<i64>().is_err() {
            return Err(format!("<{name}> must be a whole number, without spaces, separators or a unit"));
        }
        Ok(())
    }
}

/// Checks that a document is well-formed, and that `s3s` reads all of it once its CDATA sections are [expanded](expand_cdata).
pub(crate) fn check(document: &[u8]) -> Result<(), XmlProblem> {
    let mut reader = Reader::from_reader(document);
    reader.config_mut().expand_empty_elements = true;
    walk(&mut reader).map_err(|cause| {
        let before = document.iter().take(usize::try_from(reader.buffer_position()).unwrap_or(usize::MAX));
        XmlProblem { line: 1 + before.filter(|byte| **byte == b'\n').count(), cause }
    })
}

/// The error names only its kind, and its source has the details.
fn describe(error: &quick_xml::Error) -> String {
    let details = std::error::Error::source(error).map_or_else(String::new, |source| format!(": {source}"));
    format!("{error}{details}").chars().take(3 * MAX_QUOTED).collect()
}

fn walk(reader: &mut Reader<&[u8]>) -> Result<(), String> {
    let mut open: Vec<OpenElement> = Vec::new();
    loop {
        let event = reader.read_event().map_err(|error| describe(&error))?;
        let text: &str = match &event {
            Event::Start(_) if open.len() == MAX_DEPTH => return Err("the elements are nested too deeply".to_owned()),
            Event::Start(start) => {
                open.last_mut().into_iter().for_each(|parent| parent.has_children = true);
                let name = start.name().as_ref().chars().take(MAX_QUOTED).collect();
                open.push(OpenElement { name, ..OpenElement::default() });
                continue;
            }
            Event::End(_) => {
                open.pop().map_or(Ok(()), |element| element.check(open.is_empty()))?;
                continue;
            }
            Event::Eof => {
                return open.last().map_or(Ok(()), |element| Err(format!("<{}> is not closed", element.name)));
            }
            Event::Text(text) => text,
            Event::CData(text) => text,
            // Which character it stands for does not matter, unless it is white space between elements.
            Event::GeneralRef(reference) => match reference.resolve_char_ref() {
                Ok(Some(character)) if character.is_whitespace() => " ",
                _ => "&",
            },
            Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => continue,
        };
        // Text outside the root is not a value, and is ignored.
        if let Some(element) = open.last_mut() {
            element.text.push_str(text);
        }
    }
}

/// Returns the first child of the root that is not `known`, unless it is empty or switches a feature off.
pub(super) fn unknown_request(document: &[u8], known: &[&str]) -> Option<String> {
    let mut reader = Reader::from_reader(document);
    let mut is_in_root = false;
    loop {
        match reader.read_event().ok()? {
            Event::Start(element) if is_in_root => {
                let content = reader.read_text(element.name()).ok()?;
                if !known.contains(&element.name().as_ref()) && !["", "false", "Disabled"].contains(&content.trim()) {
                    return Some(element.name().as_ref().chars().take(MAX_QUOTED).collect());
                }
            }
            Event::Start(_) => is_in_root = true,
            Event::Eof => return None,
            _ => {}
        }
    }
}

/// Returns a document with ordinary text in place of its CDATA sections, which `s3s` skips, or `None` if it has none.
pub(crate) fn expand_cdata(document: &[u8]) -> Option<Vec<u8>> {
    // The positions of the reader would not count a byte order mark.
    let document = document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document);
    let (mut reader, mut expanded, mut copied) = (Reader::from_reader(document), Vec::new(), 0);
    let position = |reader: &Reader<&[u8]>| usize::try_from(reader.buffer_position()).ok();
    loop {
        let start = position(&reader)?;
        match reader.read_event().ok()? {
            Event::CData(text) => {
                expanded.extend_from_slice(document.get(copied..start)?);
                expanded.extend_from_slice(escape(&*text).as_bytes());
                copied = position(&reader)?;
            }
            Event::Eof if copied == 0 => return None,
            Event::Eof => return Some([&expanded, document.get(copied..)?].concat()),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(content: &str) -> String {
        format!("<?xml version=\"1.0\"?>\n<LifecycleConfiguration><Rule>\n{content}</Rule></LifecycleConfiguration>\n")
    }

    #[test]
    fn misread_values_are_refused_with_their_place() {
        for (content, cause) in [
            ("<Filter>tmp/</Filter>", "<Filter> has text"),
            ("<Filter>a<Prefix>b</Prefix></Filter>", "<Filter> has text"),
            ("<Filter>&amp;</Filter>", "<Filter> has text"),
            ("<Expiration><Days>1,095</Days></Expiration>", "<Days> must be a whole number"),
            ("<Expiration><Days>1.5</Days></Expiration>", "<Days> must be a whole number"),
            ("<Filter><ObjectSizeLessThan>5GB</ObjectSizeLessThan></Filter>", "<ObjectSizeLessThan> must be"),
            ("<Filter></filter>", "`</Filter>`"),
            (&"<a>".repeat(MAX_DEPTH), "nested too deeply"),
        ] {
            let problem = check(rule(content).as_bytes()).expect_err(content);
            assert!(problem.line == 3 && problem.cause.contains(cause), "{content}: {problem}");
        }
        assert!(check(b"<LegalHold>ON</LegalHold>").is_err() && check(b"<Delete><Object>").is_err());
    }

    #[test]
    fn documents_of_people_and_libraries_pass() {
        for content in [
            "<Filter/>",
            "<Filter>\r\n  <!-- all -->&#10;<Prefix> a&amp;b </Prefix>\n</Filter>",
            "<Expiration><Days>30\n</Days></Expiration>",
            "<Filter><Prefix><![CDATA[tmp/]]></Prefix></Filter>",
        ] {
            assert_eq!(check(format!("\u{feff}{}", rule(content)).as_bytes()), Ok(()), "{content}");
        }
        assert_eq!(check(b""), Ok(()));
    }

    #[test]
    fn cdata_becomes_text() {
        let expand = |text: &str| expand_cdata(text.as_bytes()).map(|bytes| String::from_utf8(bytes).expect("UTF-8"));
        assert_eq!(expand("<a>b</a>"), None);
        assert_eq!(expand("\u{feff}<a>&lt;<![CDATA[é]]></a>").as_deref(), Some("<a>&lt;é</a>"));
        assert_eq!(expand("<a>1<![CDATA[<&<!--]]>2<![CDATA[]]></a>").as_deref(), Some("<a>1&lt;&amp;&lt;!--2</a>"));
        assert_eq!(expand("<!-- <![CDATA[ --><a><![CDATA[b]]></a>").as_deref(), Some("<!-- <![CDATA[ --><a>b</a>"));
    }
}
