//! Admits one operation at a time for each volume, snapshot or path.

use std::collections::HashSet;
use std::sync::Arc;

use nonpoison::Mutex;
use tonic::Status;

/// The subjects of the operations in progress.
#[derive(Debug, Clone, Default)]
pub(crate) struct PendingOperations(Arc<Mutex<HashSet<String>>>);

/// An operation in progress. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct OperationGuard {
    all: PendingOperations,
    subject: String,
}

impl PendingOperations {
    /// Fails with `ABORTED`, which callers retry, if the subject is busy.
    pub(crate) fn begin(&self, subject: String) -> Result<OperationGuard, Status> {
        if !self.0.lock().insert(subject.clone()) {
            return Err(Status::aborted(format!("another operation on {subject} is in progress")));
        }
        Ok(OperationGuard { all: self.clone(), subject })
    }
}

impl Drop for OperationGuard {
    fn drop(&mut self) {
        self.all.0.lock().remove(&self.subject);
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn busy_subject_is_aborted_until_its_operation_ends() {
        let pending = PendingOperations::default();
        let error_code = |subject: &str| pending.clone().begin(subject.to_owned()).err().map(|status| status.code());
        let first = pending.begin("a".to_owned()).expect("no operation is pending");
        // The second attempt shows that a refusal does not release the subject.
        assert_eq!(["a", "a", "b"].map(error_code), [Some(Code::Aborted), Some(Code::Aborted), None]);
        drop(first);
        assert_eq!(error_code("a"), None);
    }
}
