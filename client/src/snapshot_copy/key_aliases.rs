//! Lets the target of a mirror accept the source's name of a mapped encryption key. Bucket policies and programs still use that name
//! after a failover.

use types::Code;

use super::bucket_map::SourceBucket;
use super::plan::TransferPlan;
use crate::admin::named_keys::EncryptionKeyChange;
use crate::boxed;
use crate::model::error::Error;
use crate::objects::BucketSetting;

impl TransferPlan<'_> {
    /// Makes `from` an alias of the target's key `to`. If that is refused, it names the buckets whose policies will not match.
    #[boxed]
    pub(super) async fn add_alias(&self, from: &str, to: &str) -> Result<(), Error> {
        let target = self.copier.target;
        let names = target.encryption_key_names(to).await?;
        if from == to || names.iter().any(|name| name == from) {
            return Ok(());
        }
        let refusal = match names.first() {
            None => "it lacks that key, or cluster level 5".to_owned(),
            Some(key) => {
                let admin = target.admin().on_behalf_of("ashlar mirror");
                let Err(error) = admin.change_encryption_key(key, EncryptionKeyChange::AddAlias(from.to_owned())).await
                else {
                    self.copier
                        .progress
                        .add_notice(&format!("the target's encryption key {key} has got the alias {from}"));
                    return Ok(());
                };
                error.without_subject().to_string()
            }
        };
        for bucket in &self.buckets.sources {
            if self.may_name_key(bucket, from).await? {
                self.copier.progress.add_notice(&format!(
                    "the policy of the bucket {} may name the encryption key {from}, and will not match {to} after a failover; \
                     the target has no such alias: {refusal}",
                    bucket.name
                ));
            }
        }
        Ok(())
    }

    /// Returns whether the policy of a bucket contains the name of a key. Only the gateway parses policies.
    async fn may_name_key(&self, bucket: &SourceBucket, key: &str) -> Result<bool, Error> {
        let settings = match self.copier.source.objects().bucket(&bucket.name).await {
            Err(error) if matches!(error.code(), Code::NotFound | Code::Denied) => return Ok(false),
            bucket => bucket?.settings,
        };
        let mut policies = settings.iter().filter(|(setting, _)| *setting == BucketSetting::Policy);
        Ok(policies.any(|(_, policy)| String::from_utf8_lossy(policy).contains(&format!("{key}\""))))
    }
}
