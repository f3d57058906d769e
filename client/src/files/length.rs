//! Changes the length of a file in one direction only, whatever other clients do at the same time.

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use proto::v1::precondition::Expected;
use types::{InodeId, MAX_FILE};

use super::content::terms;
use crate::client::Client;
use crate::metadata::OPEN_FILES_LEVEL;
use crate::model::attributes::Attributes;
use crate::model::error::Error;
use crate::model::options::ContentOptions;
use crate::model::place::Place;
use crate::model::wire;

impl Client {
    /// Truncates a file like [`Self::truncate`], provided that it has at least `length` bytes.
    ///
    /// # Errors
    ///
    /// Fails with [`Code::PreconditionFailed`](types::Code::PreconditionFailed) if it is shorter. A cluster below level 5 extends it.
    pub async fn shrink(&self, file: InodeId, length: u64, options: ContentOptions) -> Result<Attributes, Error> {
        // This refreshes the level, which decides whether the call of a relay is recorded.
        self.0.metadata.has_level(OPEN_FILES_LEVEL).await;
        self.expecting(file, Expected::MinLength(length)).truncate(file, length, options).await
    }

    /// Extends a file with zeros to at least `length`. It counts as modified even if it is long enough.
    ///
    /// Below cluster level 5 this writes a zero as the last byte, which replaces a byte that another client writes there at
    /// the same moment.
    ///
    /// # Errors
    ///
    /// Returns the same errors as [`Self::write_at`].
    pub async fn grow(
        &self,
        place: impl Into<Place>,
        length: u64,
        options: ContentOptions,
    ) -> Result<Attributes, Error> {
        let place = &place.into();
        if self.0.metadata.has_level(OPEN_FILES_LEVEL).await {
            let grow = |place: &Place, _| {
                Op::Grow(v1::Grow { place: Some(wire::place(place)), length, terms: Some(terms(options)) })
            };
            let written = self.run_in_steps(place, options, grow).await;
            return written.map(|written| written.attributes).map_err(|fault| Error::new("extend", place, fault));
        }
        let file = self.stat(place).await?;
        if file.length.get() < length {
            return Ok(self.write_at(file.inode, length - 1, Bytes::from_static(&[0]), options).await?.attributes);
        }
        // An empty hole changes only the times and the privileges. Beyond the end, it does not count as a rewrite.
        self.punch(file.inode, MAX_FILE.get(), 0, options).await
    }
}
