//! Connects the OAuth library to the HTTP client, and checks the URL of an issuer.

use futures::future::BoxFuture;
use http::{Request, Response};
use http_client::{HttpClient, HttpError, parse_url};

/// An HTTP client in the form that the OAuth library calls.
#[derive(Debug, Clone)]
pub(crate) struct OAuthTransport(pub(crate) HttpClient);

impl<'c> oauth2::AsyncHttpClient<'c> for OAuthTransport {
    type Error = HttpError;
    type Future = BoxFuture<'c, Result<Response<Vec<u8>>, HttpError>>;

    fn call(&'c self, request: Request<Vec<u8>>) -> Self::Future {
        Box::pin(self.0.send(request))
    }
}

/// Checks that a text can be the URL of an issuer.
pub(crate) fn check_issuer(issuer: &str) -> Result<(), String> {
    let url = parse_url(issuer, issuer).map_err(|error| format!("issuer {error}"))?;
    if url.query().is_some() {
        return Err("issuer must not have a query".to_owned());
    }
    Ok(())
}
