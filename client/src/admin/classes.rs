//! Defines storage classes, and reports the bytes in their stages.

use proto::v1;
use proto::v1::admin_client::AdminClient;
use serde::Serialize;
use types::Code;
use types::storage_class::StorageClass;

use crate::admin::Admin;
use crate::model::error::{Error, Fault, protocol_fault};
use crate::model::storage_class::{ClassCatalog, normalize};

/// The usage of one storage class, by stage.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClassUsage {
    /// The definition of the class.
    pub class: StorageClass,
    /// Whether this is the default class, which applies to files without an explicit one.
    pub is_default: bool,
    /// The blocks that are younger than the first stage.
    pub young: StageUsage,
    /// The blocks of each stage.
    pub stages: Vec<StageUsage>,
}

/// The blocks in one stage of a class. Each counts once with its length; parity and inline files do not count.
///
/// The JSON keys are a stable interface.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[non_exhaustive]
pub struct StageUsage {
    /// The number of blocks.
    pub blocks: u64,
    /// The total length of the blocks.
    pub bytes: u64,
    /// The bytes that are erasure-coded.
    pub coded_bytes: u64,
    /// The bytes that do not yet have the medium and the code of the stage.
    pub waiting_bytes: u64,
    /// The waiting bytes that have a replica on another medium.
    pub misplaced_bytes: u64,
    /// The waiting bytes that are not coded, although the stage has a code.
    pub uncoded_bytes: u64,
}

impl StageUsage {
    fn add(&mut self, page: &v1::StageUsage) {
        for (total, amount) in [
            (&mut self.blocks, page.blocks),
            (&mut self.bytes, page.bytes),
            (&mut self.coded_bytes, page.coded_bytes),
            (&mut self.waiting_bytes, page.waiting_bytes),
            (&mut self.misplaced_bytes, page.misplaced_bytes),
            (&mut self.uncoded_bytes, page.uncoded_bytes),
        ] {
            *total = total.saturating_add(amount);
        }
    }
}

impl Admin {
    /// Returns the storage classes and the default one. A cluster below level 3 has only the built-in classes.
    pub async fn storage_classes(&self) -> Result<ClassCatalog, Error> {
        let catalog = match self.class_page(v1::ClassesRequest::default()).await {
            Err(fault) if fault.code() == Code::NotSupported || self.predates_classes().await => {
                Ok(ClassCatalog::default())
            }
            page => page.and_then(|v1::ClassesReply { classes, default_class, .. }| {
                let classes = classes.into_iter().map(|state| decode_class(state.class)).collect::<Result<_, _>>()?;
                Ok(ClassCatalog { classes, default: default_class })
            }),
        };
        catalog.map_err(|fault| Error::new("list", "the storage classes", fault))
    }

    /// Returns the storage classes with the bytes in their stages. It scans all blocks, one page for each request.
    pub async fn class_usage(&self) -> Result<Vec<ClassUsage>, Error> {
        let scan = async {
            let mut totals = Vec::new();
            let mut after = None;
            loop {
                let page = self.class_page(v1::ClassesRequest { with_usage: true, after }).await?;
                after = page.resume;
                add_page(&mut totals, page)?;
                if after.is_none() {
                    return Ok(totals);
                }
            }
        };
        scan.await.map_err(|fault| Error::new("list", "the storage classes", fault))
    }

    /// Returns whether the cluster is too old for storage classes. The error of a request does not show that, because
    /// an older namenode may reject an unknown method as a permission error.
    async fn predates_classes(&self) -> bool {
        let Some(client) = &self.client else { return false };
        client.0.metadata.require_classes().await.is_err_and(|fault| fault.code() == Code::NotSupported)
    }

    async fn class_page(&self, request: v1::ClassesRequest) -> Result<v1::ClassesReply, Fault> {
        let call = |mut member: AdminClient<_>| async move { member.classes(request).await };
        Ok(self.call_leader_first(call).await?.into_inner())
    }

    /// Defines a storage class, or redefines the one with its name. Existing blocks follow the new definition in the background.
    ///
    /// A cluster has at most 64 classes. Requires cluster level 3.
    ///
    /// # Errors
    ///
    /// - [`Code::InvalidArgument`] if [`StorageClass::validate`] refuses the class. The case of its name does not matter.
    pub async fn define_class(&self, class: &StorageClass) -> Result<(), Error> {
        let class = StorageClass { name: class.name.to_ascii_uppercase(), ..class.clone() };
        let failed = |fault| Error::new("define", "storage class", fault);
        let invalid = |message| failed(Fault::refused(Code::InvalidArgument, message));
        class.validate().map_err(|error| invalid(error.to_string()))?;
        let request = v1::DefineClassRequest { class: Some(class.into()), by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.define_class(request).await }
        });
        reply.await.map(drop).map_err(failed)
    }

    /// Sets the default class, which applies to all new and existing files without an explicit one. `None` selects
    /// `STANDARD`. Requires cluster level 3.
    pub async fn set_default_class(&self, class: Option<&str>) -> Result<(), Error> {
        let failed = |fault| Error::new("set", "default class", fault);
        let name = class.map(normalize).transpose().map_err(failed)?.unwrap_or_default();
        let request = v1::SetDefaultClassRequest { name, by: self.operator().to_owned() };
        let reply = self.call_leader(|mut leader| {
            let request = request.clone();
            async move { leader.set_default_class(request).await }
        });
        reply.await.map(drop).map_err(failed)
    }
}

fn decode_class(wire: Option<v1::StorageClass>) -> Result<StorageClass, Fault> {
    Ok(wire.ok_or_else(|| protocol_fault("a storage class has no definition"))?.try_into()?)
}

/// Adds one page of a scan. A class may be defined or redefined between two pages; the last definition is kept.
fn add_page(totals: &mut Vec<ClassUsage>, page: v1::ClassesReply) -> Result<(), Fault> {
    let mut previous = std::mem::take(totals);
    for v1::ClassState { class, stages: page_stages, young: page_young } in page.classes {
        let class = decode_class(class)?;
        let existing = previous.iter_mut().find(|existing| existing.class.name == class.name);
        let (mut young, mut stages) =
            existing.map(|existing| (existing.young, std::mem::take(&mut existing.stages))).unwrap_or_default();
        stages.resize(class.stages.len(), StageUsage::default());
        stages.iter_mut().zip(&page_stages).for_each(|(total, page_stages)| total.add(page_stages));
        young.add(&page_young.unwrap_or_default());
        totals.push(ClassUsage { is_default: class.name == page.default_class, class, young, stages });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_is_summed_across_pages() {
        let page = |count: usize| {
            let usage = v1::StageUsage { bytes: 10, coded_bytes: 4, ..Default::default() };
            let state = |class: StorageClass| v1::ClassState {
                class: Some(class.into()),
                stages: vec![usage],
                young: Some(usage),
            };
            let classes = StorageClass::built_in().into_iter().take(count).map(state).collect();
            v1::ClassesReply { classes, default_class: "STANDARD_IA".to_owned(), resume: None }
        };
        let mut totals = Vec::new();
        [1, 2].into_iter().try_for_each(|count| add_page(&mut totals, page(count))).expect("valid pages");
        let summary = |usage: &ClassUsage| (usage.is_default, usage.young.bytes, usage.stages[0].coded_bytes);
        assert_eq!(totals.iter().map(summary).collect::<Vec<_>>(), [(false, 20, 8), (true, 10, 4)]);
    }
}
