//! `/buckets`: lists and creates buckets.

use std::sync::Arc;

use askama::Template;
use axum::Form;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Redirect, Response};
use client::Attributes;
use client::objects::Bucket;
use s3_gateway::{BucketPlace, DEFAULT_ROOT};
use serde::Deserialize;
use types::{Path, thousands};

use super::Site;
use super::failure::PageError;
use super::listing::{SearchQuery, SearchedList};
use super::owners::OwnerNames;
use super::page::{PageFrame, format_time, printable, render, size};
use super::path::encode_query;
use super::session::WebSession;

#[derive(Template)]
#[template(path = "buckets.html")]
struct BucketsPage {
    frame: PageFrame,
    is_superuser: bool,
    list: SearchedList<BucketRow>,
    form: NewBucketForm,
    alert: Option<String>,
}

pub(super) struct BucketRow {
    pub(super) name: String,
    pub(super) url: String,
    pub(super) owner: String,
    pub(super) files: String,
    pub(super) size: String,
    pub(super) raw_size: String,
    pub(super) created: String,
}

impl BucketRow {
    pub(super) fn new(Bucket { name, created, attributes, .. }: &Bucket, owners: &OwnerNames) -> Self {
        let Attributes { uid, usage, .. } = attributes;
        let usage = usage.unwrap_or_default();
        Self {
            name: name.clone(),
            url: bucket_url(name),
            owner: printable(owners.user(*uid).as_bytes()),
            files: thousands(usage.files),
            size: size(usage.bytes),
            raw_size: size(usage.raw_bytes),
            created: format_time(*created),
        }
    }
}

pub(super) fn bucket_url(name: &str) -> String {
    format!("/buckets/{}", encode_query(name.as_bytes()))
}

#[derive(Deserialize)]
#[serde(default)]
pub(super) struct NewBucketForm {
    form_token: String,
    name: String,
    /// The name of another user, which only a superuser may choose.
    owner: String,
    root: String,
}

impl Default for NewBucketForm {
    fn default() -> Self {
        Self { form_token: String::new(), name: String::new(), owner: String::new(), root: DEFAULT_ROOT.to_owned() }
    }
}

pub(super) async fn page(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Query(query): Query<SearchQuery>,
) -> Response {
    render_page(&site, &session, query, NewBucketForm::default(), None).await
}

async fn render_page(
    site: &Site,
    session: &WebSession,
    query: SearchQuery,
    form: NewBucketForm,
    alert: Option<PageError>,
) -> Response {
    let read = async {
        let client = site.client_for(session).await?;
        let mut buckets = client.objects().buckets().await?;
        buckets.retain(|bucket| session.superuser || bucket.attributes.uid == session.user.uid);
        let ids = buckets.iter().map(|bucket| (bucket.attributes.uid, bucket.attributes.gid)).collect();
        let owners = OwnerNames::read(&client, ids).await?;
        Ok(query.select(buckets, |bucket| [Some(&bucket.name), None], |bucket| BucketRow::new(&bucket, &owners)))
    };
    let list = match read.await {
        Ok(list) => list,
        Err(error) => return alert.unwrap_or(error).page(session),
    };
    let status = alert.as_ref().map_or(StatusCode::OK, |error| error.status);
    let frame = PageFrame::new("Buckets", "buckets", session);
    render(
        status,
        &BucketsPage { frame, is_superuser: session.superuser, list, form, alert: alert.map(|error| error.message) },
    )
}

pub(super) async fn create(
    State(site): State<Arc<Site>>,
    session: WebSession,
    Form(form): Form<NewBucketForm>,
) -> Response {
    let (name, owner) = (form.name.trim(), form.owner.trim());
    let operation = async {
        session.check(&form.form_token)?;
        let root = Path::parse(form.root.as_bytes()).map_err(|problem| PageError::invalid("directory", problem))?;
        let place = BucketPlace::new(&root, name).map_err(|problem| PageError::invalid("name", problem))?;
        let client = site.client_for(&session).await?;
        if owner.is_empty() {
            return Ok(place.create_own(&client).await?);
        }
        if !session.superuser {
            return Err(PageError::superusers_only());
        }
        let missing = || PageError::invalid("owner", format!("there is no user {}", printable(owner.as_bytes())));
        Ok(place.create(&client, &client.account(owner).await?.ok_or_else(missing)?.user).await?)
    };
    match operation.await {
        Ok(()) => Redirect::to(&bucket_url(name)).into_response(),
        Err(error) => render_page(&site, &session, SearchQuery::default(), form, Some(error)).await,
    }
}
