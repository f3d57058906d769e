//! `/buckets/NAME`: shows a bucket, and changes its quota, versioning and policy.

use std::str::FromStr as _;
use std::sync::Arc;

use askama::Template;
use axum::Form;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use client::objects::{Bucket, BucketDetails, BucketSetting, Versioning};
use client::{Client, Quota};
use s3_gateway::documents;
use serde::Deserialize;
use types::ByteSize;

use super::Site;
use super::accounts::{optional, policy_text};
use super::buckets::{BucketRow, bucket_url};
use super::failure::PageError;
use super::owners::OwnerNames;
use super::page::{PageFrame, render};
use super::session::WebSession;

#[derive(Template)]
#[template(path = "bucket.html")]
struct BucketPage {
    frame: PageFrame,
    is_superuser: bool,
    bucket: BucketRow,
    versioning: &'static str,
    /// The value and the label of the button that changes it, unless object lock forbids that.
    versioning_button: Option<(&'static str, &'static str)>,
    has_unreadable_policy: bool,
    form: BucketForm,
    alert: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum BucketAction {
    Quota,
    Enable,
    Suspend,
    Policy,
    Remove,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct BucketForm {
    form_token: String,
    action: Option<BucketAction>,
    space: String,
    inodes: String,
    policy: String,
}

/// Returns a bucket to its owner and to superusers (invariant 9 of the site).
async fn find(client: &Client, session: &WebSession, name: &str) -> Result<BucketDetails, PageError> {
    let details = client.objects().bucket_details(name).await?;
    if session.superuser || details.bucket.attributes.uid == session.user.uid {
        return Ok(details);
    }
    Err(PageError::new(StatusCode::FORBIDDEN, "this bucket belongs to another user"))
}

/// Returns the text of the policy, which is `Some(None)` if it cannot be read.
fn stored_policy(bucket: &Bucket) -> Option<Option<String>> {
    let (_, value) = bucket.settings.iter().find(|(setting, _)| *setting == BucketSetting::Policy)?;
    Some(documents::bucket_policy_text(value))
}

pub(super) async fn page(State(site): State<Arc<Site>>, session: WebSession, Path(name): Path<String>) -> Response {
    render_page(&site, &session, &name, BucketForm::default(), None).await
}

/// Renders the page. The fields of a `rejected` form keep their input.
async fn render_page(
    site: &Site,
    session: &WebSession,
    name: &str,
    rejected: BucketForm,
    alert: Option<PageError>,
) -> Response {
    let read = async {
        let client = site.client_for(session).await?;
        let BucketDetails { bucket, versioning, .. } = find(&client, session, name).await?;
        let owners = OwnerNames::read(&client, vec![(bucket.attributes.uid, bucket.attributes.gid)]).await?;
        let quota = bucket.attributes.quota.unwrap_or_default();
        let policy = stored_policy(&bucket);
        let mut form = rejected;
        if form.action != Some(BucketAction::Quota) {
            form.space = quota.raw_bytes.map(|bytes| ByteSize::new(bytes).to_string()).unwrap_or_default();
            form.inodes = quota.inodes.map(|inodes| inodes.to_string()).unwrap_or_default();
        }
        if form.action != Some(BucketAction::Policy) {
            form.policy = policy.clone().flatten().unwrap_or_default();
        }
        let enable = Some(("enable", "Enable versioning"));
        let (versioning, versioning_button) = match versioning {
            None => ("off", enable),
            Some(Versioning::Suspended) => ("suspended", enable),
            Some(Versioning::Enabled) => ("enabled", Some(("suspend", "Suspend versioning"))),
            Some(Versioning::Locking { .. }) => ("enabled, with object lock", None),
        };
        Ok(BucketPage {
            frame: PageFrame::new(name, "buckets", session),
            is_superuser: session.superuser,
            bucket: BucketRow::new(&bucket, &owners),
            versioning,
            versioning_button,
            has_unreadable_policy: policy == Some(None),
            form,
            alert: alert.as_ref().map(|error| error.message.clone()),
        })
    };
    match read.await {
        Ok(page) => render(alert.map_or(StatusCode::OK, |error| error.status), &page),
        Err(error) => alert.unwrap_or(error).page(session),
    }
}

pub(super) async fn change(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Path(name): Path<String>,
    Form(form): Form<BucketForm>,
) -> Response {
    match apply(&site, &session, &name, &form).await {
        Ok(()) if form.action == Some(BucketAction::Remove) => Redirect::to("/buckets").into_response(),
        Ok(()) => Redirect::to(&bucket_url(&name)).into_response(),
        Err(error) => render_page(&site, &session, &name, form, Some(error)).await,
    }
}

async fn apply(site: &Site, session: &WebSession, name: &str, form: &BucketForm) -> Result<(), PageError> {
    session.check(&form.form_token)?;
    let client = site.client_for(session).await?;
    let objects = client.objects();
    let bucket = find(&client, session, name).await?.bucket;
    match form.action.ok_or_else(|| PageError::invalid("action", "it is missing"))? {
        BucketAction::Quota => {
            let raw_bytes = optional("space", &form.space, ByteSize::from_str)?.map(ByteSize::get);
            let inodes = optional("files and directories", &form.inodes, |text| {
                text.parse().map_err(|_| "it must be a whole number")
            })?;
            client.set_quota(bucket.attributes.inode, Quota { raw_bytes, inodes }).await?;
        }
        BucketAction::Enable => objects.set_versioning(name, Versioning::Enabled).await?,
        BucketAction::Suspend => objects.set_versioning(name, Versioning::Suspended).await?,
        BucketAction::Policy => {
            let mut record = None;
            if let Some(text) = policy_text(&form.policy) {
                // As in the gateway, the names of principals are resolved with the rights of the server.
                let encoded = documents::encode_policy_of(site.superuser().await?, &text, &bucket).await;
                record = Some(encoded.map_err(|problem| PageError::invalid("policy", problem))?);
            }
            objects.set_bucket_setting(name, BucketSetting::Policy, record).await?;
        }
        BucketAction::Remove => objects.delete_bucket(name).await?,
    }
    Ok(())
}
