//! Downloads and uploads of files.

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
use super::failure::PageError;
use super::files::render_page;
use super::page::printable;
use super::path::{decode, encode, encode_query};
use super::session::WebSession;
use crate::site::form_state::FormState;
use crate::site::target::{RequestPath, child};

/// The maximum size in bytes of a form field other than a file.
const MAX_FIELD_BYTES: usize = 16 << 10;
/// The maximum number of failed files that the page lists.
const MAX_LISTED_ERRORS: usize = 10;

pub(super) async fn download(State(site): State<Arc<Site>>, session: WebSession, uri: Uri) -> Response {
    let open = async {
        let RequestPath { path, .. } = RequestPath::from_uri(&uri, "/download/")?;
        let reader = site.client_for(&session).await?.open_pinned(&path).await?;
        Ok::<_, PageError>((path, reader))
    };
    match open.await {
        Ok((path, reader)) => file_response(&path, reader),
        Err(error) => error.page(&session),
    }
}

fn file_response(path: &Path, reader: FileReader) -> Response {
    let length = reader.attributes().length.get();
    let name = path.last().map_or(&b"file"[..], |name| name.as_bytes());
    let chunks = stream::try_unfold(reader, |mut reader| async move {
        // An error ends the body before its announced length, so the browser reports a failed download.
        reader.next_chunk().await.map(|chunk| chunk.map(|chunk| (chunk, reader)))
    });
    attachment(name, length, Body::from_stream(chunks))
}

/// Returns a download response, with headers that prevent the browser from rendering it as a page of this site.
pub(super) fn attachment(name: &[u8], length: u64, body: Body) -> Response {
    let mut response = Response::new(body);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/octet-stream"));
    headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; default-src 'none'"));
    headers.insert(CONTENT_DISPOSITION, disposition(name));
    response
}

/// Returns the `Content-Disposition` of a download, with the name in UTF-8 and an ASCII fallback. Both replace invalid
/// bytes with a placeholder.
fn disposition(name: &[u8]) -> HeaderValue {
    let text = String::from_utf8_lossy(name);
    let is_safe = |character: char| (character.is_ascii_graphic() || character == ' ') && !"\"\\%".contains(character);
    let fallback: String = text.chars().map(|character| if is_safe(character) { character } else { '_' }).collect();
    let header = format!("attachment; filename=\"{fallback}\"; filename*=UTF-8''{}", encode_query(text.as_bytes()));
    HeaderValue::from_str(&header).expect("printable ASCII is a valid header value")
}

fn read_error(error: &MultipartError) -> PageError {
    PageError::new(StatusCode::BAD_REQUEST, format!("cannot read the upload: {error}"))
}

/// The options and results of an upload form, collected while it is read.
#[derive(Default)]
struct UploadForm {
    has_valid_token: bool,
    overwrite: bool,
    stored_files: u64,
    failures: Vec<PageError>,
}

/// Handles an upload form: `form_token`, optionally `directory` and `overwrite`, then the files, each optionally
/// preceded by a `name`.
pub(super) async fn upload(State(site): State<Arc<Site>>, session: WebSession, uri: Uri, form: Multipart) -> Response {
    let mut target = match RequestPath::from_uri(&uri, "/upload/") {
        Ok(target) => target,
        Err(failure) => return failure.page(&session),
    };
    let mut upload = UploadForm::default();
    // A browser reads the response only after it has sent the whole request, so rejected files are read too.
    if let Err(failure) = upload.receive(&site, &session, &mut target, form).await {
        upload.failures.push(failure);
    }
    let UploadForm { overwrite, stored_files, failures, .. } = upload;
    let Some(PageError { status, .. }) = failures.first() else {
        return Redirect::to(&format!("/files/{}", encode(&target.path))).into_response();
    };
    let status = *status;
    let omitted_errors = failures.len().saturating_sub(MAX_LISTED_ERRORS) as u64;
    let mut errors: Vec<String> = failures.into_iter().take(MAX_LISTED_ERRORS).map(|failure| failure.message).collect();
    if omitted_errors > 0 {
        errors.push(format!("and {} more", count(omitted_errors, "file", "files")));
    }
    if stored_files > 0 {
        errors.push(format!("{} stored", count(stored_files, "other file is", "other files are")));
    }
    render_page(&site, &session, target, status, FormState { upload: errors, overwrite, ..FormState::default() }).await
}

impl UploadForm {
    async fn receive(
        &mut self,
        site: &Site,
        session: &WebSession,
        target: &mut RequestPath,
        mut form: Multipart,
    ) -> Result<(), PageError> {
        let mut name = None;
        while let Some(field) = form.next_field().await.map_err(|error| read_error(&error))? {
            match field.name().unwrap_or_default() {
                "form_token" => self.has_valid_token = session.has_form_token(&read_text_field(field).await?),
                "directory" => target.set_path(&read_text_field(field).await?)?,
                "overwrite" => self.overwrite = read_text_field(field).await? == "yes",
                "name" => name = Some(decode(&read_text_field(field).await?)),
                "file" => {
                    let name = name.take().unwrap_or_else(|| file_name(field.headers()));
                    match self.store(site, session, &target.path, &name, field).await {
                        Ok(()) => self.stored_files += 1,
                        Err(failure) => self.failures.push(failure),
                    }
                }
                other => {
                    let message = format!("the form has an unknown field {other:?}");
                    return Err(PageError::new(StatusCode::BAD_REQUEST, message));
                }
            }
        }
        match self.stored_files == 0 && self.failures.is_empty() {
            true => Err(PageError::new(StatusCode::BAD_REQUEST, "no file was selected")),
            false => Ok(()),
        }
    }

    async fn store(
        &self,
        site: &Site,
        session: &WebSession,
        directory: &Path,
        name: &[u8],
        field: Field<'_>,
    ) -> Result<(), PageError> {
        // The token must be checked before any byte is stored (invariant 3).
        if !self.has_valid_token {
            return Err(PageError::invalid_form_token());
        }
        if name.is_empty() {
            return Err(PageError::new(StatusCode::BAD_REQUEST, "no file was selected"));
        }
        let path = child(directory, name)?;
        let result = store(&site.client_for(session).await?, &path, self.overwrite, field).await;
        result.map_err(|failure| match failure.status {
            StatusCode::CONFLICT if !self.overwrite => {
                let remedy = "to overwrite it, select the replace option and upload it again";
                PageError::new(failure.status, format!("{} already exists: {remedy}", printable(name)))
            }
            _ => failure,
        })
    }
}

/// Returns the file name of a multipart field. Without a script, browsers encode only quotation marks (`%22`) and line
/// ends (`%0D`, `%0A`). Some also send the directory, which is removed.
fn file_name(headers: &HeaderMap) -> Vec<u8> {
    const MARKER: &[u8] = b"filename=\"";
    let header = headers.get(CONTENT_DISPOSITION).map_or(&b""[..], HeaderValue::as_bytes);
    let Some(start) = header.windows(MARKER.len()).position(|bytes| bytes.eq_ignore_ascii_case(MARKER)) else {
        return Vec::new();
    };
    let name = &header[start + MARKER.len()..];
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

async fn read_text_field(mut field: Field<'_>) -> Result<String, PageError> {
    let mut bytes = Vec::new();
    while let Some(chunk) = field.chunk().await.map_err(|error| read_error(&error))? {
        if bytes.len() + chunk.len() > MAX_FIELD_BYTES {
            return Err(PageError::new(StatusCode::PAYLOAD_TOO_LARGE, "a form field is too long"));
        }
        bytes.extend_from_slice(&chunk);
    }
    String::from_utf8(bytes).map_err(|_| PageError::new(StatusCode::BAD_REQUEST, "a form field is not text"))
}

/// Stores a file atomically: it appears when it is complete, and not at all if the browser disconnects.
async fn store(client: &Client, path: &Path, overwrite: bool, field: Field<'_>) -> Result<(), PageError> {
    let options = CreateOptions { overwrite, atomic: true, ..CreateOptions::default() };
    let mut writer = client.create(path, options).await?;
    match copy_field(&mut writer, field).await {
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

async fn copy_field(writer: &mut FileWriter, mut field: Field<'_>) -> Result<(), PageError> {
    while let Some(chunk) = field.chunk().await.map_err(|error| read_error(&error))? {
        writer.write(chunk).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upload_file_names_are_decoded() {
        let parse = |name: &str| {
            let mut headers = HeaderMap::new();
            let value = format!("form-data; name=\"file\"; filename=\"{name}\"");
            headers.insert(CONTENT_DISPOSITION, HeaderValue::from_bytes(value.as_bytes()).expect("valid header"));
            file_name(&headers)
        };
        for (name, expected) in [
            ("a b;c=<d>#100%.txt", "a b;c=<d>#100%.txt"),
            ("say %22so%22%0D%0A.txt", "say \"so\"\r\n.txt"),
            ("back\\slash\\", "back\\slash\\"),
            ("trip/day 1/\u{e9}.jpg", "\u{e9}.jpg"),
            ("%", "%"),
            ("", ""),
        ] {
            assert_eq!(parse(name), expected.as_bytes(), "{name}");
        }
        assert_eq!(file_name(&HeaderMap::new()), b"");
    }

    #[test]
    fn download_name_has_ascii_fallback() {
        for (name, expected) in [
            (&b"a b.txt"[..], "attachment; filename=\"a b.txt\"; filename*=UTF-8''a%20b.txt"),
            (b"\"x\"\r\n%41\\", "attachment; filename=\"_x____41_\"; filename*=UTF-8''%22x%22%0D%0A%2541%5C"),
            (b"no \xff text", "attachment; filename=\"no _ text\"; filename*=UTF-8''no%20%EF%BF%BD%20text"),
        ] {
            assert_eq!(disposition(name), expected);
        }
    }
}
