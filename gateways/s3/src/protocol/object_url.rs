//! The URL by which a response names a new object.

use http::header::{CONTENT_LENGTH, LOCATION};
use http::{HeaderValue, Request, Response, StatusCode};
use http_listener::HttpPeer;
use quick_xml::escape::escape;
use s3s::Body;

/// A request extension with the way in which the client has addressed the gateway.
#[derive(Debug, Clone)]
pub(crate) struct RequestOrigin {
    /// The scheme and the authority. It is empty for a request without a host.
    base: String,
    is_bucket_in_host: bool,
}

impl RequestOrigin {
    pub(crate) fn new<B>(request: &Request<B>, peer: HttpPeer, is_bucket_in_host: bool) -> Self {
        // Any client can send this header, and changes only its own response.
        let is_forwarded_tls = request.headers().get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
        let scheme = if peer.tls.is_some() || is_forwarded_tls { "https" } else { "http" };
        let base = http_listener::authority(request).map(|authority| format!("{scheme}://{authority}"));
        Self { base: base.unwrap_or_default(), is_bucket_in_host }
    }

    pub(crate) fn url_of(&self, bucket: &str, key: &str) -> ObjectUrl {
        let segments = (!self.is_bucket_in_host).then_some(bucket).into_iter().chain(key.split('/'));
        ObjectUrl(segments.fold(self.base.clone(), |url, segment| url + "/" + &urlencoding::encode(segment)))
    }
}

/// An escaped URL. As an extension of a response, it is that of the object that a form has stored.
#[derive(Debug, Clone)]
pub(crate) struct ObjectUrl(pub(crate) String);

/// Puts the URL into the response to a form, where `s3s` has an unescaped path or nothing.
pub(crate) fn locate_form_object(response: &mut Response<Body>) {
    let Some(ObjectUrl(url)) = response.extensions_mut().remove() else { return };
    if let Ok(value) = HeaderValue::from_str(&url) {
        // A redirection keeps its target.
        response.headers_mut().entry(LOCATION).or_insert(value);
    }
    let document = response.body().bytes().filter(|_| response.status() == StatusCode::CREATED).unwrap_or_default();
    let document = String::from_utf8_lossy(&document);
    if let Some((before, rest)) = document.split_once("<Location>")
        && let Some((_, after)) = rest.split_once("</Location>")
    {
        response.headers_mut().remove(CONTENT_LENGTH);
        *response.body_mut() = Body::from(format!("{before}<Location>{}</Location>{after}", escape(&url)));
    }
}
