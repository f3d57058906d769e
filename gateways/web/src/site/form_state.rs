//! The input and errors of the forms on a page.

/// The submitted values of a form, and the reason why they were rejected.
#[derive(Default)]
pub(super) struct Forms {
    pub(super) upload: Vec<String>,
    pub(super) overwrite: bool,
    pub(super) new_directory: Option<String>,
    pub(super) name: String,
    pub(super) snapshot: Option<String>,
    pub(super) change: Option<String>,
    pub(super) to: Option<String>,
}

impl Forms {
    /// Whether one of them did not work.
    pub(super) fn has_complaint(&self) -> bool {
        !self.upload.is_empty() || self.new_directory.is_some() || self.snapshot.is_some() || self.change.is_some()
    }
}
