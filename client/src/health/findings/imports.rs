//! Buckets whose import from another store is not finished.

use super::{Assessment, Cause, HealthFinding};

impl Assessment {
    pub(super) fn check_imports(&self, findings: &mut Vec<HealthFinding>) {
        for bucket in &self.unfinished_imports {
            let description = format!("the import of the bucket {bucket} is not finished");
            let remedy = "before applications use it, pause its writers at the source, and run the last round";
            let finding = HealthFinding::notice(Cause::UnfinishedImport, description, remedy)
                .with_consequence("its copies are not verified, and it lacks its locks, its quota and its rules");
            findings.push(finding.with_command(format!("ashlar import s3 SOURCE --finish --bucket {bucket}")));
        }
    }
}
