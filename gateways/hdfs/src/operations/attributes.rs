//! Modes, owners, times, replication and quotas.

use client::{AttrChange, Attributes, Code, Kind, Quota, Timestamp};

use super::Call;
use super::listing::MODE_BITS;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{
    BoolResponse, ContentSummary, ContentSummaryResponse, Empty, NumberResponse, PathAndNumber, PathRequest,
    QuotaUsage, QuotaUsageResponse, SetOwnerRequest, SetPermissionRequest, SetQuotaRequest, SetTimesRequest,
};

const UNLIMITED: i64 = -1;
const UNCHANGED: i64 = i64::MAX;

pub(super) fn replication(count: u64) -> Result<u8> {
    let invalid =
        || ExceptionClass::Io.with(format!("Requested replication factor of {count} is not between 1 and 32"));
    u8::try_from(count).ok().filter(|count| (1..=32).contains(count)).ok_or_else(invalid)
}

/// Converts a quota of HDFS to a limit of the cluster. `own` is the amount that HDFS counts for the directory itself.
fn quota_limit(requested: i64, current: Option<u64>, own: i64) -> Result<Option<u64>> {
    match requested {
        UNCHANGED => Ok(current),
        UNLIMITED => Ok(None),
        _ if requested >= own => Ok(Some((requested - own).unsigned_abs())),
        _ => Err(ExceptionClass::IllegalArgument.with(format!("Illegal value for a quota: {requested}"))),
    }
}

impl Call {
    /// Returns the attributes of a regular file.
    pub(crate) async fn file(&self, path: &str) -> Result<Attributes> {
        let file = self.client().stat(self.place(path).await?).await?;
        if file.kind == Kind::File {
            Ok(file)
        } else {
            Err(ExceptionClass::FileNotFound.with(format!("Path is not a file: {path}")))
        }
    }

    /// Fails as opening a file for reading would.
    pub(crate) async fn check_readable(&self, path: &str) -> Result<()> {
        const READ: u32 = 4;
        let file = self.file(path).await?;
        Ok(self.client().access(file.inode, READ).await.map_err(|error| error.about(path))?)
    }

    async fn change(&self, path: &str, change: AttrChange) -> Result<Empty> {
        Ok(self.client().set_attr(self.place(path).await?, change).await.map(|_| Empty {})?)
    }

    pub(crate) async fn set_permission(&self, request: SetPermissionRequest) -> Result<Empty> {
        // Clients of HDFS cannot see the setgid bit, by which a directory passes on its group.
        let current = self.client().stat(self.place(&request.path).await?).await?;
        let kept = |file: &Attributes| if file.is_directory() { file.mode & !MODE_BITS } else { 0 };
        let changed =
            self.client().update_mode(current, |file| Some(request.permission.mode & MODE_BITS | kept(file))).await;
        Ok(changed.map(|_| Empty {}).map_err(|error| error.about(&request.path))?)
    }

    pub(crate) async fn set_owner(&self, request: SetOwnerRequest) -> Result<Empty> {
        let mut change = AttrChange::default();
        if let Some(user) = request.user.filter(|name| !name.is_empty()) {
            change.uid = Some(self.accounts().uid(&user).await?);
        }
        if let Some(group) = request.group.filter(|name| !name.is_empty()) {
            change.gid = Some(self.accounts().gid(&group).await?);
        }
        self.change(&request.path, change).await
    }

    pub(crate) async fn set_times(&self, request: SetTimesRequest) -> Result<Empty> {
        let time = |millis: i64| (millis != -1).then(|| Timestamp::from_signed_nanos(millis.saturating_mul(1_000_000)));
        self.change(
            &request.path,
            AttrChange { mtime: time(request.modified), atime: time(request.accessed), ..AttrChange::default() },
        )
        .await
    }

    pub(crate) async fn set_replication(&self, request: PathAndNumber) -> Result<BoolResponse> {
        let change = AttrChange { replication: Some(replication(request.number)?), ..AttrChange::default() };
        match self.client().set_attr(self.place(&request.path).await?, change).await {
            Err(error) if matches!(error.code(), Code::NotFound | Code::IsDirectory) => {
                Ok(BoolResponse { result: false })
            }
            changed => Ok(changed.map(|_| BoolResponse { result: true })?),
        }
    }

    pub(crate) async fn check_access(&self, request: PathAndNumber) -> Result<Empty> {
        Ok(self
            .client()
            .access(self.place(&request.path).await?, (request.number & 7) as u32)
            .await
            .map(|()| Empty {})?)
    }

    pub(crate) async fn preferred_block_size(&self, request: PathRequest) -> Result<NumberResponse> {
        Ok(NumberResponse { number: self.file(&request.path).await?.block_size.get() })
    }

    /// HDFS counts a directory itself, in its summary and in its quota.
    pub(crate) async fn content_summary(&self, request: PathRequest) -> Result<ContentSummaryResponse> {
        let found = self.client().stat(self.place(&request.path).await?).await?;
        let limit = |limit: Option<u64>| limit.map_or(UNLIMITED, |limit| i64::try_from(limit).unwrap_or(UNCHANGED - 1));
        let Quota { raw_bytes, inodes } = found.quota.unwrap_or_default();
        let (length, files, directories, space) = match found.usage {
            Some(usage) => (usage.bytes, usage.files, usage.directories + 1, usage.raw_bytes),
            None => (found.length.get(), 1, 0, found.length.get() * u64::from(found.replication)),
        };
        let quota = limit(inodes.map(|inodes| inodes.saturating_add(1)));
        let space_quota = limit(raw_bytes);
        Ok(ContentSummaryResponse { summary: ContentSummary { length, files, directories, quota, space, space_quota } })
    }

    pub(crate) async fn quota_usage(&self, request: PathRequest) -> Result<QuotaUsageResponse> {
        let ContentSummary { files, directories, quota, space, space_quota, .. } =
            self.content_summary(request).await?.summary;
        Ok(QuotaUsageResponse { usage: QuotaUsage { inodes: files + directories, quota, space, space_quota } })
    }

    pub(crate) async fn set_quota(&self, request: SetQuotaRequest) -> Result<Empty> {
        if request.storage_type.is_some() {
            return Err(ExceptionClass::Unsupported.with("quotas by storage type are not supported"));
        }
        let directory = self.client().stat(self.place(&request.path).await?).await?;
        if !directory.is_directory() {
            return Err(ExceptionClass::NotDirectory.with(&request.path));
        }
        let edit = |Quota { raw_bytes, inodes }| -> Result<Quota> {
            Ok(Quota {
                raw_bytes: quota_limit(request.space_quota, raw_bytes, 0)?,
                inodes: quota_limit(request.quota, inodes, 1)?,
            })
        };
        // Whether the request is valid does not depend on the old quota.
        edit(Quota::default())?;
        let changed = self.client().update_quota(directory, |old| edit(old).ok()).await;
        Ok(changed.map(|_| Empty {}).map_err(|error| error.about(&request.path))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replication_is_from_1_to_32() {
        assert_eq!([0, 1, 32, 33, 257].map(|count| replication(count).ok()), [None, Some(1), Some(32), None, None]);
    }

    #[test]
    fn quota_is_kept_cleared_or_set_without_the_directory() {
        let illegal = Err(ExceptionClass::IllegalArgument);
        for (requested, own, expected) in [
            (i64::MAX, 1, Ok(Some(7))),
            (-1, 1, Ok(None)),
            (1, 1, Ok(Some(0))),
            (0, 0, Ok(Some(0))),
            (0, 1, illegal),
            (-2, 0, illegal),
        ] {
            assert_eq!(quota_limit(requested, Some(7), own).map_err(|error| error.class), expected, "{requested}");
        }
    }
}
