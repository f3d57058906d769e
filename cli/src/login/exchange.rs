//! Exchanges an ID token at a gateway: for temporary S3 credentials, or for a delegation token of HDFS.

use std::path::Path;
use std::time::Duration;

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Request, Response};
use http_client::HttpClient;
use quick_xml::Reader;
use quick_xml::escape::unescape;
use quick_xml::events::Event;
use serde_json::{Value, json};
use url::Url;

use crate::base::exit::CliError;

/// The timeout of an exchange. A gateway waits for the leader, which may wait for the provider and the directory.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The maximum number of characters of a gateway's message that are shown.
const MAX_MESSAGE: usize = 500;

/// An S3 or HDFS gateway.
pub(super) struct Gateway {
    url: Url,
    client: HttpClient,
}

impl Gateway {
    /// Fails unless the URL has TLS, or is that of this machine.
    pub(super) fn new(endpoint: &str, ca_file: Option<&Path>) -> Result<Self, CliError> {
        let url = http_client::parse_url(endpoint, endpoint)
            .map_err(|error| CliError::Usage(format!("--endpoint {error}")))?;
        let authorities = ca_file.map(tls_trust::read_authorities).transpose().map_err(CliError::Failed)?;
        let client = HttpClient::new(endpoint, authorities.as_deref()).map_err(CliError::Failed)?;
        Ok(Self { url, client: client.with_timeout(TIMEOUT).with_trust_remedy("name its authority with --ca-file") })
    }

    /// Returns temporary credentials in the JSON that the AWS SDKs expect of a `credential_process`.
    pub(super) async fn aws_credentials(&self, token: &str) -> Result<String, CliError> {
        let form = form_urlencoded::Serializer::new(String::new())
            .append_pair("Action", "AssumeRoleWithWebIdentity")
            .append_pair("Version", "2011-06-15")
            .append_pair("RoleArn", "arn:aws:iam::000000000000:role/any")
            .append_pair("RoleSessionName", "ashlar-login")
            .append_pair("WebIdentityToken", token)
            .finish();
        let request = Request::post(self.url.as_str()).header(CONTENT_TYPE, "application/x-www-form-urlencoded");
        let response = self.send(request.body(form.into_bytes())).await?;
        let xml = String::from_utf8_lossy(response.body());
        process_credentials(&xml).ok_or_else(|| self.refusal(&response, element(&xml, "Message"), "an S3 gateway"))
    }

    /// Returns a delegation token in the form that `HADOOP_TOKEN` takes.
    pub(super) async fn delegation_token(&self, token: &str, service: &str) -> Result<String, CliError> {
        let mut url = self.url.clone();
        url.set_path("/webhdfs/v1/");
        let query = [("op", "GETDELEGATIONTOKEN"), ("kind", "HDFS_DELEGATION_TOKEN"), ("service", service)];
        url.query_pairs_mut().clear().extend_pairs(query);
        let request = Request::get(url.as_str()).header(AUTHORIZATION, format!("Bearer {token}"));
        let response = self.send(request.body(Vec::new())).await?;
        let reply: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        let text = |pointer| reply.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
        let is_base64 = |text: &String| text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_=".contains(&byte));
        let refusal = || self.refusal(&response, text("/RemoteException/message"), "an HDFS gateway with sign_on");
        text("/Token/urlString").filter(is_base64).ok_or_else(refusal)
    }

    async fn send(&self, request: http::Result<Request<Vec<u8>>>) -> Result<Response<Vec<u8>>, CliError> {
        let request = request.map_err(|error| CliError::Failed(format!("{}: {error}", self.url)))?;
        self.client.send(request).await.map_err(|error| CliError::Failed(error.to_string()))
    }

    fn refusal(&self, response: &Response<Vec<u8>>, message: Option<String>, expected: &str) -> CliError {
        let cause = match message {
            Some(message) => message.chars().take(MAX_MESSAGE).collect(),
            None => format!("HTTP status {}; is it {expected}?", response.status()),
        };
        CliError::Failed(format!("{} issued no credentials: {cause}", self.url))
    }
}

/// Converts a reply of STS, or returns `None` if it has no credentials.
fn process_credentials(xml: &str) -> Option<String> {
    let mut credentials = json!({ "Version": 1 });
    for name in ["AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"] {
        credentials[name] = element(xml, name)?.into();
    }
    Some(credentials.to_string())
}

/// Returns the text of the first element with a name.
fn element(xml: &str, name: &str) -> Option<String> {
    let mut reader = Reader::from_str(xml);
    loop {
        match reader.read_event().ok()? {
            Event::Start(start) if start.local_name().into_inner() == name => {
                return Some(unescape(&reader.read_text(start.name()).ok()?).ok()?.into_owned());
            }
            Event::Eof => return None,
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_complete_reply_has_credentials() {
        let xml = "<R xmlns='x'><Credentials><AccessKeyId>A</AccessKeyId><SecretAccessKey>a&amp;b</SecretAccessKey>\
                   <SessionToken>T</SessionToken><Expiration>E</Expiration>";
        let credentials: Value = serde_json::from_str(&process_credentials(xml).expect("complete")).expect("JSON");
        let expected = json!({ "Version": 1, "AccessKeyId": "A", "SecretAccessKey": "a&b", "SessionToken": "T", "Expiration": "E" });
        assert_eq!(credentials, expected);
        for length in 0..xml.len() {
            assert_eq!(process_credentials(&xml[..length]), None, "{length}");
        }
    }

    #[test]
    fn token_is_not_sent_to_another_machine_in_clear_text() {
        assert!(Gateway::new("http://127.0.0.1:9000", None).is_ok());
        for endpoint in ["http://s3.example.com", "s3.example.com", "", "https://ann:secret@s3.example.com"] {
            assert!(matches!(Gateway::new(endpoint, None), Err(CliError::Usage(_))), "{endpoint}");
        }
    }
}
