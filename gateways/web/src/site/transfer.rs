//! Files down and up.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::extract::multipart::{Field, Multipart, MultipartError};
use axum::http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse as _, Redirect, Response};
use client::{Client, CreateOptions, FileReader, FileWriter};
use futures::stream;
use types::{Path, count};

use super::Site;
use super::failure::Failure;
use super::files::show;
use super::page::shown;
use super::path::{decode, encode, encode_query};
use super::session::Session;
use crate::site::form_state::Forms;
use crate::site::target::{Target, child};

/// Bytes of a field that is no file.
const FIELD: usize = 16 << 10;
/// Files that are named of those that could not be stored.
const COMPLAINTS: usize = 10;

pub(super) async fn download(State(site): State<Arc<Site>>, session: Session, uri: Uri) -> Response {
    let opened = async {
        let Target { path, .. } = Target::of(&uri, "/download/")?;
        let reader = site.client_of(&session).await?.open_pinned(&path).await?;
        Ok::<_, Failure>((path, reader))
    };
    match opened.await {
        Ok((path, reader)) => sent(&path, reader),
        Err(failure) => failure.page(&session),
    }
}

fn sent(path: &Path, reader: FileReader) -> Response {
    let length = reader.attributes().length.get();
    let name = path.last().map_or(&b"file"[..], |name| name.as_bytes());
    let chunks = stream::try_unfold(reader, |mut reader| async move {
        // An error here cuts the body short of its length, which the browser tells.
        reader.next_chunk().await.map(|chunk| chunk.map(|chunk| (chunk, reader)))
    });
    attachment(name, length, Body::from_stream(chunks))
}

/// Returns a download. Whatever it contains, the browser shows none of it as a page of this site.
pub(super) fn attachment(name: &[u8], length: u64, body: Body) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; default-src 'none'"));
    headers.insert(CONTENT_DISPOSITION, disposition(name));
    response
}

/// The name under which a browser saves a file, and a plainer one for programs that know ASCII alone. In both, bytes that
/// are no text have a sign in their place.
fn disposition(name: &[u8]) -> HeaderValue {
    let text = String::from_utf8_lossy(name);
    let is_plain = |letter: char| (letter.is_ascii_graphic() || letter == ' ') && !"\"\\%".contains(letter);
    let plain: String = text.chars().map(|letter| if is_plain(letter) { letter } else { '_' }).collect();
    let header = format!("attachment; filename=\"{plain}\"; filename*=UTF-8''{}", encode_query(text.as_bytes()));
    HeaderValue::from_str(&header).expect("printable ASCII is legal in a header")
}

fn cut(error: &MultipartError) -> Failure {
    Failure::new(StatusCode::BAD_REQUEST, format!("cannot read the upload: {error}"))
}

/// What became of a form.
#[derive(Default)]
struct Upload {
    vouched: bool,
    overwrite: bool,
    stored: u64,
    failures: Vec<Failure>,
}

/// Takes a form with the fields `form_token`, maybe `directory` and `overwrite`, and files, each maybe after a `name`.
pub(super) async fn upload(State(site): State<Arc<Site>>, session: Session, uri: Uri, form: Multipart) -> Response {
    let mut target = match Target::of(&uri, "/upload/") {
        Ok(target) => target,
        Err(failure) => return failure.page(&session),
    };
    let mut upload = Upload::default();
    // A browser reads no answer before it has sent everything: what cannot be stored is read all the same.
    if let Err(failure) = upload.take(&site, &session, &mut target, form).await {
        upload.failures.push(failure);
    }
    let Upload { overwrite, stored, failures, .. } = upload;
    let Some(Failure { status, .. }) = failures.first() else {
        return Redirect::to(&format!("/files/{}", encode(&target.path))).into_response();
    };
    let status = *status;
    let more = failures.len().saturating_sub(COMPLAINTS) as u64;
    let mut complaints: Vec<String> = failures.into_iter().take(COMPLAINTS).map(|failure| failure.line).collect();
    if more > 0 {
        complaints.push(format!("and {} more", count(more, "file", "files")));
    }
    if stored > 0 {
        complaints.push(format!("{} stored", count(stored, "other file is", "other files are")));
    }
    show(&site, &session, target, status, Forms { upload: complaints, overwrite, ..Forms::default() }).await
}

impl Upload {
    async fn take(
        &mut self,
        site: &Site,
        session: &Session,
        target: &mut Target,
        mut form: Multipart,
    ) -> Result<(), Failure> {
        let mut name = None;
        while let Some(field) = form.next_field().await.map_err(|error| cut(&error))? {
            match field.name().unwrap_or_default() {
                "form_token" => self.vouched = session.vouches_for(&text(field).await?),
                "directory" => target.name(&text(field).await?)?,
                "overwrite" => self.overwrite = text(field).await? == "yes",
                "name" => name = Some(decode(&text(field).await?)),
                "file" => {
                    let name = name.take().unwrap_or_else(|| file_name(field.headers()));
                    match self.store(site, session, &target.path, &name, field).await {
                        Ok(()) => self.stored += 1,
                        Err(failure) => self.failures.push(failure),
                    }
                }
                other => {
                    let line = format!("the form has an unknown field {other:?}");
                    return Err(Failure::new(StatusCode::BAD_REQUEST, line));
                }
            }
        }
        match self.stored == 0 && self.failures.is_empty() {
            true => Err(Failure::new(StatusCode::BAD_REQUEST, "no file was selected")),
            false => Ok(()),
        }
    }

    async fn store(
        &self,
        site: &Site,
        session: &Session,
        directory: &Path,
        name: &[u8],
        field: Field<'_>,
    ) -> Result<(), Failure> {
        // Invariant 3, before a byte is stored.
        if !self.vouched {
            return Err(Failure::forged());
        }
        if name.is_empty() {
            return Err(Failure::new(StatusCode::BAD_REQUEST, "no file was selected"));
        }
        let path = child(directory, name)?;
        let stored = store(&site.client_of(session).await?, &path, self.overwrite, field).await;
        stored.map_err(|failure| match failure.status {
            StatusCode::CONFLICT if !self.overwrite => {
                let way_out = "to overwrite it, select the replace option and upload it again";
                Failure::new(failure.status, format!("{} already exists: {way_out}", shown(name)))
            }
            _ => failure,
        })
    }
}

/// The name of a file as a browser sends it without a script: with `%22` for a quotation mark, `%0D` and `%0A` for the ends
/// of lines, and nothing else encoded. The whole directory is sent by some, separated by slashes.
fn file_name(headers: &HeaderMap) -> Vec<u8> {
    const MARK: &[u8] = b"filename=\"";
    let header = headers.get(CONTENT_DISPOSITION).map_or(&b""[..], HeaderValue::as_bytes);
    let Some(start) = header.windows(MARK.len()).position(|bytes| bytes.eq_ignore_ascii_case(MARK)) else {
        return Vec::new();
    };
    let name = &header[start + MARK.len()..];
    let name = &name[..name.iter().rposition(|byte| *byte == b'"').unwrap_or(name.len())];
    let name = name.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
    let mut decoded = Vec::with_capacity(name.len());
    let mut rest = name;
    while let Some((&byte, after)) = rest.split_first() {
        let (byte, after) = match rest.get(..3) {
            Some(b"%22") => (b'"', &rest[3..]),
            Some(b"%0D" | b"%0d") => (b'\r', &rest[3..]),
            Some(b"%0A" | b"%0a") => (b'\n', &rest[3..]),
            _ => (byte, after),
        };
        decoded.push(byte);
        rest = after;
    }
    decoded
}

async fn text(mut field: Field<'_>) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    while let Some(chunk) = field.chunk().await.map_err(|error| cut(&error))? {
        if bytes.len() + chunk.len() > FIELD {
            return Err(Failure::new(StatusCode::PAYLOAD_TOO_LARGE, "a form field is too long"));
        }
        bytes.extend_from_slice(&chunk);
    }
    String::from_utf8(bytes).map_err(|_| Failure::new(StatusCode::BAD_REQUEST, "a form field is not text"))
}

/// Nobody sees half of a file: it has its name when it is whole, and none when the browser goes away.
async fn store(client: &Client, path: &Path, overwrite: bool, field: Field<'_>) -> Result<(), Failure> {
    let options = CreateOptions { overwrite, atomic: true, ..CreateOptions::default() };
    let mut writer = client.create(path, options).await?;
    match fill(&mut writer, field).await {
        Ok(()) => {
            writer.close().await?;
            Ok(())
        }
        Err(failure) => {
            if let Err(error) = writer.abort().await {
                tracing::debug!(%error, "cannot abort an interrupted upload; it is cleaned up later");
            }
            Err(failure)
        }
    }
}

async fn fill(writer: &mut FileWriter, mut field: Field<'_>) -> Result<(), Failure> {
    while let Some(chunk) = field.chunk().await.map_err(|error| cut(&error))? {
        writer.write(chunk).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_uploads_are_as_the_browser_has_them() {
        let sent = |name: &str| {
            let mut headers = HeaderMap::new();
            let value = format!("form-data; name=\"file\"; filename=\"{name}\"");
            headers.insert(CONTENT_DISPOSITION, HeaderValue::from_bytes(value.as_bytes()).expect("legal"));
            file_name(&headers)
        };
        for (name, wanted) in [
            ("a b;c=<d>#100%.txt", "a b;c=<d>#100%.txt"),
            ("say %22so%22%0D%0A.txt", "say \"so\"\r\n.txt"),
            ("back\\slash\\", "back\\slash\\"),
            ("trip/day 1/\u{e9}.jpg", "\u{e9}.jpg"),
            ("%", "%"),
            ("", ""),
        ] {
            assert_eq!(sent(name), wanted.as_bytes(), "{name}");
        }
        assert_eq!(file_name(&HeaderMap::new()), b"");
    }

    #[test]
    fn a_download_has_a_name_that_every_browser_can_read() {
        for (name, wanted) in [
            (&b"a b.txt"[..], "attachment; filename=\"a b.txt\"; filename*=UTF-8''a%20b.txt"),
            (b"\"x\"\r\n%41\\", "attachment; filename=\"_x____41_\"; filename*=UTF-8''%22x%22%0D%0A%2541%5C"),
            (b"no \xff text", "attachment; filename=\"no _ text\"; filename*=UTF-8''no%20%EF%BF%BD%20text"),
        ] {
            assert_eq!(disposition(name), wanted);
        }
    }
}
