//! Rewrites the spellings that MinIO accepts and `s3s` refuses. None of them changes the meaning of a request.

use std::borrow::Cow;

use http::{Method, Uri};
use quick_xml::Reader;
use quick_xml::events::Event;

use crate::protocol::query;

/// The fields of a listed part that a completion does not have.
const LISTED_FIELDS: [&str; 2] = ["LastModified", "Size"];

/// Returns the standard form of a parameter, which is empty if it stands for the default.
fn standard_parameter(parameter: &str) -> &str {
    match parameter {
        "max-keys=" | "encoding-type=" => "",
        "fetch-owner=True" | "fetch-owner=1" => "fetch-owner=true",
        "fetch-owner=False" | "fetch-owner=0" => "fetch-owner=false",
        _ => parameter,
    }
}

/// Returns the standard form of the path and query of a listing, or `None` if it has that form.
pub(crate) fn standard_target(method: &Method, uri: &Uri, is_bucket_in_host: bool) -> Option<String> {
    // After a bucket, the second slash is a key.
    let path = if uri.path() == "//" && !is_bucket_in_host { "/" } else { uri.path() };
    let parameters = || uri.query().into_iter().flat_map(|query| query.split('&'));
    if *method != Method::GET || path == uri.path() && parameters().all(|given| standard_parameter(given) == given) {
        return None;
    }
    let parameters: Vec<&str> = parameters().map(standard_parameter).filter(|kept| !kept.is_empty()).collect();
    Some(format!("{path}?{}", parameters.join("&")))
}

/// Returns whether a request has a document for [`standard_document`]: that of DeleteObjects or CompleteMultipartUpload.
pub(crate) fn has_document(method: &Method, uri: &Uri) -> bool {
    *method == Method::POST && query::names(uri.query()).any(|name| name == "delete" || name == "uploadId")
}

/// Returns the standard form of a document. One that is not well-formed is unchanged.
pub(crate) fn standard_document(document: &[u8]) -> Cow<'_, [u8]> {
    rewrite(document).map_or(Cow::Borrowed(document), Cow::Owned)
}

fn rewrite(document: &[u8]) -> Option<Vec<u8>> {
    // The positions of the reader would not count a byte order mark.
    let document = document.strip_prefix("\u{feff}".as_bytes()).unwrap_or(document);
    let (mut reader, mut rewritten, mut copied) = (Reader::from_reader(document), Vec::new(), 0);
    let position = |reader: &Reader<&[u8]>| usize::try_from(reader.buffer_position()).ok();
    let mut open: Vec<String> = Vec::new();
    loop {
        let start = position(&reader)?;
        let parent = open.last().map(String::as_str);
        let replacement = match reader.read_event().ok()? {
            Event::Start(field) if parent == Some("Part") && LISTED_FIELDS.contains(&field.name().as_ref()) => {
                reader.read_to_end(field.name()).ok()?;
                ""
            }
            Event::Empty(field) if parent == Some("Part") && LISTED_FIELDS.contains(&field.name().as_ref()) => "",
            Event::Text(text) if parent == Some("Quiet") => match &*text {
                "True" | "1" => "true",
                "False" | "0" => "false",
                _ => continue,
            },
            Event::Start(element) => {
                open.push(element.name().as_ref().to_owned());
                if open != ["CompletedMultipartUpload"] {
                    continue;
                }
                "<CompleteMultipartUpload>"
            }
            Event::End(_) => {
                if open.pop()? != "CompletedMultipartUpload" || !open.is_empty() {
                    continue;
                }
                "</CompleteMultipartUpload>"
            }
            Event::Eof if copied == 0 => return None,
            Event::Eof => return Some([&rewritten, document.get(copied..)?].concat()),
            _ => continue,
        };
        rewritten.extend_from_slice(document.get(copied..start)?);
        rewritten.extend_from_slice(replacement.as_bytes());
        copied = position(&reader)?;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn standard(document: &str) -> String {
        String::from_utf8(standard_document(document.as_bytes()).into_owned()).expect("UTF-8")
    }

    #[test]
    fn documents_get_their_standard_form() {
        let listed = "\u{feff}<CompletedMultipartUpload a='b'><Part><Size>4</Size><ETag>e</ETag><LastModified/></Part></CompletedMultipartUpload>";
        assert_eq!(standard(listed), "<CompleteMultipartUpload><Part><ETag>e</ETag></Part></CompleteMultipartUpload>");
        assert_eq!(standard("<Delete><Quiet>1</Quiet></Delete>"), "<Delete><Quiet>true</Quiet></Delete>");
        // The size of an object to delete is a condition.
        for unchanged in ["<Delete><Object><Key>1</Key><Size>1</Size></Object></Delete>", "<Part><Size>1</Part>", ""] {
            assert_eq!(standard(unchanged), unchanged);
        }
    }

    #[test]
    fn targets_get_their_standard_form() {
        let target = |text: &str, in_host| standard_target(&Method::GET, &text.parse().expect("valid"), in_host);
        assert_eq!(target("/b?max-keys=&fetch-owner=1&prefix=", false).as_deref(), Some("/b?fetch-owner=true&prefix="));
        assert_eq!(target("//", false).as_deref(), Some("/?"));
        assert_eq!((target("//", true), target("/b?max-keys=1", false)), (None, None));
    }

    proptest! {
        #[test]
        fn rewriting_is_idempotent(text in "(</?(Part|Size|Quiet|CompletedMultipartUpload)/?>|1|True|<|&){0,12}") {
            let once = standard(&text);
            prop_assert_eq!(standard(&once), once);
        }
    }
}
