//! Copies the notification rules of a mirror's buckets. The operator of the other cluster defines the targets.

use types::Code;

use super::plan::TransferPlan;
use super::{paths, refusal};
use crate::boxed;
use crate::model::error::Error;
use crate::objects::DELIVERY_LEVEL;

impl TransferPlan<'_> {
    /// Refuses a round whose rules could not be copied.
    #[boxed]
    pub(super) async fn check_notifications(&self) -> Result<(), Error> {
        let (source, target) = (self.copier.source, self.copier.target);
        for client in [source, target] {
            if !client.0.metadata.has_level(DELIVERY_LEVEL).await {
                let message =
                    "copying notification rules needs cluster level 5 in both clusters; see `ashlar admin upgrade`";
                return Err(refusal("mirror to", self.path, Code::NotSupported, message.to_owned()));
            }
        }
        // Other users cannot list the targets, and learn of a missing one when the rules are set.
        if !self.target_user.is_superuser {
            return Ok(());
        }
        let targets = target.objects().targets().await?;
        for bucket in &self.buckets.sources {
            let rules = source.objects().notification_rules(&bucket.name).await?;
            if let Some(rule) = rules.iter().find(|rule| targets.iter().all(|target| target.name != rule.target())) {
                let problem = format!(
                    "bucket {} notifies the target {}, which the other cluster lacks; define it there with `ashlar admin target add`",
                    bucket.name,
                    rule.target()
                );
                return Err(self.refuse(&bucket.path, Code::PreconditionFailed, &problem));
            }
        }
        Ok(())
    }

    /// Gives each copy of a bucket the rules of its original.
    #[boxed]
    pub(super) async fn copy_notifications(&self) -> Result<(), Error> {
        let (source, target) = (self.copier.source.objects(), self.copier.target.objects());
        let target_buckets = target.buckets().await?;
        for bucket in &self.buckets.sources {
            let directory =
                paths::lookup(self.copier.target, self.base.directory, &bucket.path).await?.attributes.inode;
            // The round has reported a bucket that it could not create.
            let Some(copy) = bucket.find_copy(directory, &target_buckets) else { continue };
            let (rules, author) = source.export_rules(&bucket.name).await?;
            if !rules.is_empty() || !target.notification_rules(copy).await?.is_empty() {
                target.import_rules(copy, (rules, author)).await?;
            }
        }
        Ok(())
    }
}
