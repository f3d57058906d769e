//! What the S3 library leaves out of a form: the fields with the tags and with the access control list. The fields before the
//! file are looked at, and go on as they came.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, Method, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, SizeHint};
use mime::Mime;
use s3s::{S3Error, S3ErrorCode, S3Result};
use s3s_multipart::{Boundary, Multipart, parse_content_disposition};

use crate::protocol::event_hold;

/// Of what comes before the file. S3 takes 20 KB of fields.
const MAX_BEGINNING: usize = 64 << 10;
/// The beginning is searched for the file each time so many bytes have come.
const LOOK_EVERY: usize = 1 << 10;

/// The fields that are needed beside those that the library reads.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct FormFields {
    /// A document.
    pub(crate) tags: Option<String>,
    /// The name of a canned list.
    pub(crate) acl: Option<String>,
    /// The time of a signature of version 4.
    pub(crate) date: Option<String>,
    /// Whether the form is signed with version 2.
    pub(crate) has_old_signature: bool,
    /// Whether the form requests an event hold.
    pub(crate) has_event_hold: bool,
    has_signature: bool,
    has_access_key: bool,
}

/// What separates the parts of a form, if the request is one.
pub(crate) fn boundary(method: &Method, headers: &HeaderMap) -> Option<String> {
    let kind: Mime = headers.get(CONTENT_TYPE)?.to_str().ok()?.parse().ok()?;
    let is_form = *method == Method::POST && kind.type_() == mime::MULTIPART && kind.subtype() == mime::FORM_DATA;
    kind.get_param(mime::BOUNDARY).filter(|_| is_form).map(|boundary| boundary.as_str().to_owned())
}

/// A body whose beginning was looked at.
pub(crate) struct Begun<B: Body> {
    beginning: Option<Bytes>,
    /// Why no more of it came.
    failed: Option<B::Error>,
    rest: B,
}

/// Reads a form up to its file.
pub(crate) async fn begin<B>(boundary: &str, mut body: B) -> S3Result<(FormFields, Begun<B>)>
where
    B: Body<Data = Bytes> + Unpin,
{
    let mut failed = None;
    let line = format!("--{boundary}");
    let mut read = BytesMut::new();
    let mut looked_at = 0;
    while let Some(frame) = body.frame().await {
        let frame = match frame {
            Ok(frame) => frame,
            Err(error) => {
                failed = Some(error);
                break;
            }
        };
        read.extend_from_slice(frame.data_ref().map_or(&[], |data| data));
        if read.len() <= MAX_BEGINNING && read.len() - looked_at < LOOK_EVERY {
            continue;
        }
        looked_at = read.len();
        if has_file(&read, line.as_bytes()) {
            break;
        }
        if read.len() > MAX_BEGINNING {
            return Err(S3Error::new(S3ErrorCode::MaxPostPreDataLengthExceededError));
        }
    }
    let beginning = Some(read.freeze()).filter(|read| !read.is_empty());
    let fields = read_fields(boundary, beginning.clone().unwrap_or_default()).await;
    if failed.is_none() && fields.has_access_key && !fields.has_signature && !fields.has_old_signature {
        return Err(S3Error::with_message(S3ErrorCode::InvalidArgument, "the form has an access key but no signature"));
    }
    Ok((fields, Begun { beginning, failed, rest: body }))
}

/// Reads the fields as the library does, which holds them against the policy of the form: what one of the two takes for a field is
/// one for the other.
async fn read_fields(boundary: &str, beginning: Bytes) -> FormFields {
    let mut fields = FormFields::default();
    let Ok(boundary) = Boundary::new(boundary.as_bytes()) else { return fields };
    let body = futures::stream::iter([Ok::<_, s3s_multipart::Error>(beginning)]);
    let mut form = Multipart::new(body, &boundary, MAX_BEGINNING);
    while let Ok(Some(mut part)) = form.next_part().await {
        let mut name = None;
        while let Ok(Some(header)) = part.next_header().await {
            if header.name.eq_ignore_ascii_case("content-disposition") {
                let found = parse_content_disposition(header.value).and_then(|found| found.name);
                name = found.map(|name| String::from_utf8_lossy(name).to_ascii_lowercase());
            }
        }
        if matches!(name.as_deref(), None | Some("file")) {
            break;
        }
        let mut value = Vec::new();
        loop {
            match part.next_data().await {
                Ok(Some(data)) => value.extend_from_slice(&data),
                Ok(None) => break,
                Err(_) => return fields,
            }
        }
        let text = || Some(String::from_utf8_lossy(&value).into_owned());
        match name.as_deref() {
            Some("tagging") => fields.tags = text(),
            Some("acl") => fields.acl = text(),
            Some("x-amz-date") => fields.date = text(),
            Some("signature") => fields.has_old_signature = true,
            Some("x-amz-signature") => fields.has_signature = true,
            Some("x-amz-credential" | "awsaccesskeyid") => fields.has_access_key = true,
            Some(name) if event_hold::is_field(name) => fields.has_event_hold = true,
            Some(_) | None => {}
        }
    }
    fields
}

/// A form that its own policy does not allow is denied. The library takes that for a policy that does not read.
pub(crate) fn correct_refusal(response: &mut Response<s3s::Body>) {
    const UNREAD: &str = "<Code>InvalidPolicyDocument</Code><Message>";
    const DENIED: &str = "<Code>AccessDenied</Code><Message>Invalid according to Policy: ";
    const MESSAGES: [(&str, &str); 2] =
        [("Policy condition", "Policy Condition"), ("Bucket in form field", "Bucket in form field")];
    if response.status() != StatusCode::BAD_REQUEST {
        return;
    }
    let document = response.body().bytes().and_then(|bytes| String::from_utf8(bytes.into()).ok()).unwrap_or_default();
    let mut messages = MESSAGES.iter().map(|(wrong, right)| (format!("{UNREAD}{wrong}"), format!("{DENIED}{right}")));
    if let Some((wrong, right)) = messages.find(|(wrong, _)| document.contains(wrong)) {
        *response.status_mut() = StatusCode::FORBIDDEN;
        response.headers_mut().remove(CONTENT_LENGTH);
        *response.body_mut() = s3s::Body::from(document.replacen(&wrong, &right, 1));
    }
}

/// Whether the file has begun: no more fields count. Only how much is read at first depends on it.
fn has_file(read: &[u8], line: &[u8]) -> bool {
    let mut left = position(read, line).map(|at| &read[at + line.len()..]);
    while let Some(part) = left {
        let Some(head) = position(part, b"\r\n\r\n") else { return false };
        if name(&String::from_utf8_lossy(&part[..head])).as_deref() == Some("file") {
            return true;
        }
        left = position(part, line).map(|end| &part[end + line.len()..]);
    }
    false
}

/// Of a field, as its headers say it.
fn name(headers: &str) -> Option<String> {
    let headers = headers.to_ascii_lowercase();
    let disposition = headers.lines().find_map(|line| line.strip_prefix("content-disposition:"))?;
    let name = disposition.split(';').find_map(|parameter| parameter.trim().strip_prefix("name="))?;
    Some(name.trim_matches('"').to_owned())
}

fn position(among: &[u8], wanted: &[u8]) -> Option<usize> {
    among.windows(wanted.len()).position(|window| window == wanted)
}

impl<B: Body<Data = Bytes, Error: Unpin> + Unpin> Body for Begun<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        if let Some(beginning) = self.beginning.take() {
            return Poll::Ready(Some(Ok(Frame::data(beginning))));
        }
        match self.failed.take() {
            Some(error) => Poll::Ready(Some(Err(error))),
            None => Pin::new(&mut self.rest).poll_frame(context),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.beginning.is_none() && self.failed.is_none() && self.rest.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let beginning = self.beginning.as_ref().map_or(0, |beginning| beginning.len() as u64);
        let rest = self.rest.size_hint();
        let mut hint = SizeHint::new();
        hint.set_lower(rest.lower() + beginning);
        if let Some(upper) = rest.upper() {
            hint.set_upper(upper + beginning);
        }
        hint
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures::stream;
    use http_body_util::StreamBody;

    use super::*;

    fn field(name: &str, value: &str) -> String {
        format!("--line\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    }

    /// The fields of a form that comes in pieces, and whether it went on as it came.
    async fn fields(form: &str, pieces: usize) -> S3Result<FormFields> {
        let frames: Vec<_> = form.as_bytes().chunks(pieces).map(Bytes::copy_from_slice).collect();
        let frames = frames.into_iter().map(|data| Ok::<_, Infallible>(Frame::data(data)));
        let (fields, body) = begin("line", StreamBody::new(stream::iter(frames))).await?;
        assert_eq!(body.collect().await.expect("never fails").to_bytes(), form.as_bytes());
        Ok(fields)
    }

    #[tokio::test]
    async fn fields_are_found_before_the_file_and_nothing_is_lost() {
        let file = "--line\r\nContent-Disposition: form-data; name=\"file\"; filename=\"tagging\"\r\n\r\ncontent\r\n";
        let key = field("key", "name=\"tagging\"");
        let tagging = field("Tagging", "<T>\r\n</T>");
        let none = FormFields::default();
        for pieces in [1, 7, 4096] {
            let form = format!("{key}{tagging}{}{file}--line--\r\n", field("acl", "private"));
            let expected =
                FormFields { tags: Some("<T>\r\n</T>".to_owned()), acl: Some("private".to_owned()), ..none.clone() };
            assert_eq!(fields(&form, pieces).await.expect("short"), expected);
            for without in [format!("{key}{file}{tagging}--line--\r\n"), "rubbish".to_owned(), String::new()] {
                assert_eq!(fields(&without, pieces).await.expect("short"), none, "{without}");
            }
        }
        let long = fields(&field("key", &"k".repeat(MAX_BEGINNING)), 4096).await.expect_err("refused");
        assert_eq!(*long.code(), S3ErrorCode::MaxPostPreDataLengthExceededError);
    }

    /// The policy of a form exempts fields such as `x-ignore-a`.
    #[tokio::test]
    async fn what_is_in_the_value_of_a_field_is_no_field() {
        let hidden = "x--line\r\nContent-Disposition: form-data; name=\"acl\"\r\n\r\npublic-read";
        let file = "--line\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\ncontent\r\n--line--\r\n";
        let form = format!("{}{file}", field("x-ignore-a", hidden));
        assert_eq!(fields(&form, 4096).await.expect("short"), FormFields::default());
    }

    #[test]
    fn a_form_is_known_by_its_type() {
        let of = |method, kind: &'static str| {
            boundary(&method, &HeaderMap::from_iter([(CONTENT_TYPE, http::HeaderValue::from_static(kind))]))
        };
        let form = "multipart/form-data; charset=utf-8; boundary=\"a b\"";
        assert_eq!(of(Method::POST, form).as_deref(), Some("a b"));
        assert_eq!([of(Method::PUT, form), of(Method::POST, "text/plain; boundary=x")], [None, None]);
    }
}
