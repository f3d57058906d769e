//! Reads the settings of a bucket from the source, and translates them.

use client::ClassCatalog;
use client::objects::Versioning;
use client::objects::lifecycle::LifecycleRule;
use client::objects::notification::NotificationRule;
use s3_gateway::documents;

use crate::minio::policy;
use crate::source::xml::XmlElement;
use crate::source::{S3Source, SourceError};

/// The settings of a bucket, as far as the cluster can have them.
#[derive(Debug, Default)]
pub(super) struct BucketSettings {
    pub(super) versioning: Option<Versioning>,
    pub(super) is_encrypted: bool,
    pub(super) policy: Option<String>,
    pub(super) cors: Option<Vec<u8>>,
    pub(super) tags: Vec<u8>,
    pub(super) lifecycle: Vec<LifecycleRule>,
    pub(super) notifications: Vec<NotificationRule>,
    /// The descriptions of what is left out.
    pub(super) omitted: Vec<String>,
}

impl BucketSettings {
    pub(super) async fn read(
        source: &S3Source,
        bucket: &str,
        is_minio: bool,
        classes: &ClassCatalog,
    ) -> Result<Self, SourceError> {
        let path = &format!("/{bucket}");
        let fetch = |name| async move {
            match source.fetch(path, &[(name, "")]).await {
                // A bucket that has vanished must not look like one without settings.
                Err(SourceError::Refused { status, code, .. })
                    if matches!(status.as_u16(), 404 | 405 | 501) && code != "NoSuchBucket" =>
                {
                    Ok(None)
                }
                fetched => fetched.map(|(_, document)| Some(document).filter(|document| !document.is_empty())),
            }
        };
        // A store that does not know a setting may answer with a listing.
        let fetch_xml = |name, root: &'static str| async move {
            let element = fetch(name).await?.map(|document| XmlElement::parse(&document)).transpose();
            Ok::<_, SourceError>(
                element
                    .map_err(SourceError::Malformed)?
                    .filter(|element| element.name.ends_with(root) && !element.children.is_empty()),
            )
        };
        let mut settings = Self::default();
        settings.read_versioning(
            fetch_xml("versioning", "VersioningConfiguration").await?,
            fetch_xml("object-lock", "ObjectLockConfiguration").await?,
        );
        settings.is_encrypted = fetch_xml("encryption", "EncryptionConfiguration").await?.is_some();
        if let Some(document) = fetch("policy").await?.filter(|document| !document.starts_with(b"<")) {
            let translation = policy::translate_for_bucket(&document, bucket, is_minio);
            settings.policy = translation.document;
            settings.omitted.extend(translation.omitted.into_iter().map(|reason| format!("policy: {reason}")));
        }
        if let Some(cors) = fetch_xml("cors", "CORSConfiguration").await? {
            settings.cors = settings.keep("CORS rules", documents::encode_cors(&cors.to_xml()));
        }
        if let Some(tagging) = fetch_xml("tagging", "Tagging").await? {
            settings.tags = settings.keep("tags", documents::encode_bucket_tags(tagging.tags())).unwrap_or_default();
        }
        fetch_xml("lifecycle", "LifecycleConfiguration")
            .await?
            .iter()
            .for_each(|document| settings.read_lifecycle(document, classes));
        fetch_xml("notification", "NotificationConfiguration")
            .await?
            .iter()
            .for_each(|document| settings.read_notifications(document));
        for (name, root) in [("replication", "ReplicationConfiguration"), ("website", "WebsiteConfiguration")] {
            settings.omitted.extend(fetch_xml(name, root).await?.map(|_| format!("{name}: it is not supported")));
        }
        Ok(settings)
    }

    fn keep<T>(&mut self, name: &str, parsed: Result<T, impl std::fmt::Display>) -> Option<T> {
        parsed.inspect_err(|error| self.omitted.push(format!("{name}: {error}"))).ok()
    }

    fn read_versioning(&mut self, versioning: Option<XmlElement>, lock: Option<XmlElement>) {
        let versioning = versioning.unwrap_or_default();
        self.versioning = match versioning.field("Status") {
            Some("Enabled") => Some(Versioning::Enabled),
            Some("Suspended") => Some(Versioning::Suspended),
            _ => None,
        };
        if versioning.field("ExcludedPrefixes").is_some() || versioning.field("ExcludeFolders") == Some("true") {
            self.omitted.push("versioning: no prefix can be excluded from it".to_owned());
        }
        if let Some(lock) = lock.filter(|lock| lock.field("ObjectLockEnabled") == Some("Enabled")) {
            let default = self.keep("default retention", documents::parse_object_lock(&lock.to_xml())).flatten();
            self.versioning = Some(Versioning::Locking { default });
        }
    }

    /// Takes the rules singly, so that an extension costs only its own rule.
    fn read_lifecycle(&mut self, document: &XmlElement, classes: &ClassCatalog) {
        for (position, rule) in (1..).zip(document.all("Rule")) {
            let id =
                rule.field("ID").filter(|id| !id.is_empty()).map_or_else(|| format!("rule-{position}"), str::to_owned);
            let name = format!("lifecycle rule {id}");
            // MinIO accepts a rule without a filter.
            let has_filter = rule.field("Filter").is_some() || rule.field("Prefix").is_some();
            let fields: String = rule.children.iter().map(XmlElement::to_xml).collect();
            let text = format!(
                "<LifecycleConfiguration><Rule>{fields}{}</Rule></LifecycleConfiguration>",
                if has_filter { "" } else { "<Filter/>" }
            );
            for mut rule in self.keep(&name, documents::parse_lifecycle(&text)).into_iter().flatten() {
                rule.id.clone_from(&id);
                match rule.transitions.iter().find(|transition| classes.find(&transition.class).is_none()) {
                    Some(transition) => {
                        self.omitted.push(format!("{name}: there is no storage class {}", transition.class))
                    }
                    None => self.lifecycle.push(rule),
                }
            }
        }
    }

    fn read_notifications(&mut self, document: &XmlElement) {
        for rule in &document.children {
            let text = format!("<NotificationConfiguration>{}</NotificationConfiguration>", rule.to_xml());
            let name = format!("notification to {}", rule.field("Queue").or(rule.field("Topic")).unwrap_or(&rule.name));
            let rules = self.keep(&name, documents::parse_notifications(&text));
            self.notifications.extend(rules.into_iter().flatten());
        }
    }
}
