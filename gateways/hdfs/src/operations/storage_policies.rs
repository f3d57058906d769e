//! The storage policies of HDFS. Each storage class is a policy of the same name, except that `STANDARD` is `HOT`.

use client::{ClassCatalog, Code, InodeId, InodeStatus, Kind, Medium, StorageClass};
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::Call;
use super::locations::STORAGE_DISK;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{Empty, PathAndName, PathRequest, StoragePolicies, StoragePolicy, StorageTypes};

const STANDARD: &str = "STANDARD";
const HOT: &str = "HOT";
/// The policies of HDFS, whose ids some clients know.
const KNOWN_IDS: [(&str, u32); 8] = [
    ("PROVIDED", 1),
    ("COLD", 2),
    ("WARM", 5),
    (HOT, 7),
    ("ONE_SSD", 10),
    ("ALL_SSD", 12),
    ("ALL_NVDIMM", 14),
    ("LAZY_PERSIST", 15),
];
/// Other classes are numbered from here. Clients read an id as a signed byte, which holds all 64.
const FIRST_OTHER_ID: u32 = 16;
pub(crate) const STORAGE_SSD: u32 = 2;
pub(crate) const STORAGE_ARCHIVE: u32 = 3;
const CONCURRENT_FILES: usize = 64;

/// Returns the name of the policy that stands for a class.
fn policy_name<'a>(catalog: &ClassCatalog, class: &'a str) -> &'a str {
    if class == STANDARD && catalog.find(HOT).is_none() { HOT } else { class }
}

/// Returns the id of the policy that stands for a class.
fn policy_id(catalog: &ClassCatalog, class: &str) -> Option<u32> {
    let name = policy_name(catalog, class);
    let known = KNOWN_IDS.iter().find(|(known, _)| *known == name).map(|(_, id)| *id);
    known.or_else(|| (FIRST_OTHER_ID..).zip(&catalog.classes).find(|(_, other)| other.name == class).map(|(id, _)| id))
}

fn policy(catalog: &ClassCatalog, class: &StorageClass) -> StoragePolicy {
    let first = class.stages.first().filter(|stage| stage.age.is_zero());
    let storage = match first.and_then(|stage| stage.medium) {
        Some(Medium::Ssd) => STORAGE_SSD,
        Some(Medium::Archive) => STORAGE_ARCHIVE,
        Some(Medium::Hdd) | None => STORAGE_DISK,
    };
    StoragePolicy {
        id: policy_id(catalog, &class.name).unwrap_or_default(),
        name: policy_name(catalog, &class.name).to_owned(),
        creation: StorageTypes { types: vec![storage] },
    }
}

/// Returns the class that a policy stands for.
fn class_of(catalog: &ClassCatalog, policy: &str) -> Result<String> {
    let found = catalog.find(policy).or_else(|| catalog.find(STANDARD).filter(|_| policy.eq_ignore_ascii_case(HOT)));
    found.map(|class| class.name.clone()).ok_or_else(|| {
        let names: Vec<_> = catalog.classes.iter().map(|class| policy_name(catalog, &class.name)).collect();
        ExceptionClass::IllegalArgument.with(format!(
            "Cannot find a block policy with the name {policy}; use one of {}, or define it with `ashlar admin class set`",
            names.join(", ")
        ))
    })
}

/// The files below a directory that change their class with it.
struct ClassInheritance {
    directory: InodeId,
    /// Files with this class or with none count as inheriting.
    old: Option<String>,
    new: Option<String>,
}

impl Call {
    pub(crate) async fn storage_policies(&self, _: Empty) -> Result<StoragePolicies> {
        let catalog = self.state.classes.current().await?;
        Ok(StoragePolicies { policies: catalog.classes.iter().map(|class| policy(&catalog, class)).collect() })
    }

    pub(crate) async fn storage_policy(&self, request: PathRequest) -> Result<StoragePolicies> {
        let class = self.class_in_force(&self.client().status(self.place(&request.path).await?).await?).await?;
        let catalog = self.state.classes.current().await?;
        let class = catalog.find(class.as_ref().unwrap_or(&catalog.default));
        Ok(StoragePolicies { policies: class.map(|class| policy(&catalog, class)).into_iter().collect() })
    }

    pub(crate) async fn set_storage_policy(&self, request: PathAndName) -> Result<Empty> {
        let catalog = self.state.classes.current().await?;
        let class = class_of(&catalog, request.name())?;
        let found = self.client().status(self.place(&request.path).await?).await?;
        let is_in_force = *self.class_in_force(&found).await?.as_ref().unwrap_or(&catalog.default) == class;
        match self.change_class(&found, Some(class)).await {
            // Applications set the policy that is already in force, without the right or the cluster level to change it.
            Err(error)
                if is_in_force
                    && matches!(error.class, ExceptionClass::Unsupported | ExceptionClass::AccessControl) => {}
            changed => changed?,
        }
        Ok(Empty {})
    }

    pub(crate) async fn unset_storage_policy(&self, request: PathRequest) -> Result<Empty> {
        let found = self.client().status(self.place(&request.path).await?).await?;
        if found.storage_class.is_none() {
            return Ok(Empty {});
        }
        let inherited = self.inherited_class(&request.path).await?;
        if found.attributes.is_directory() {
            self.change_directory(&found, None, inherited).await?;
        } else {
            self.change_class(&found, inherited).await?;
        }
        Ok(Empty {})
    }

    /// Assigns the directory's class to files that have no class. The leader moves and codes blocks without a request.
    pub(crate) async fn satisfy_storage_policy(&self, request: PathRequest) -> Result<Empty> {
        let found = self.client().status(self.place(&request.path).await?).await?;
        if found.attributes.is_directory() {
            let new = self.class_in_force(&found).await?;
            self.change_tree(ClassInheritance { directory: found.attributes.inode, old: None, new }, true).await?;
        } else if found.storage_class.is_none()
            && let Some(class) = self.inherited_class(&request.path).await?
        {
            self.change_class(&found, Some(class)).await?;
        }
        Ok(Empty {})
    }

    /// Returns the class for a new file, if its request names a policy.
    pub(super) async fn class_for_new_file(&self, policy: &str) -> Result<Option<String>> {
        if policy.is_empty() {
            return Ok(None);
        }
        let class = class_of(&*self.state.classes.recent().await?, policy);
        let class = if class.is_ok() { class } else { class_of(&*self.state.classes.current().await?, policy) }?;
        match self.client().with_storage_class(&class).await {
            // Below cluster level 3, all files have this class.
            Err(error) if error.code() == Code::NotSupported && class == STANDARD => Ok(None),
            _ => Ok(Some(class)),
        }
    }

    /// Returns the id for the status of a file, which has none unless it names a class.
    pub(super) async fn policy_id_of(&self, found: &InodeStatus) -> Result<Option<u32>> {
        let Some(class) = &found.storage_class else { return Ok(None) };
        Ok(policy_id(&*self.state.classes.including(class).await?, class))
    }

    async fn class_in_force(&self, found: &InodeStatus) -> Result<Option<String>> {
        let inode = found.attributes.inode;
        if found.storage_class.is_some() || !found.attributes.is_directory() || client::is_in_snapshot(inode) {
            return Ok(found.storage_class.clone());
        }
        Ok(self.client().directory_class(inode).await?.map(|(class, _)| class))
    }

    /// Returns the class in force in the parent of a path.
    async fn inherited_class(&self, path: &str) -> Result<Option<String>> {
        let path = self.locate(path).await?;
        let Some((parent, _)) = path.split_last() else { return Ok(None) };
        self.class_in_force(&self.client().status(&parent).await?).await
    }

    async fn change_class(&self, found: &InodeStatus, class: Option<String>) -> Result<()> {
        if found.attributes.is_directory() {
            return self.change_directory(found, class.clone(), class).await;
        }
        Ok(self.client().set_storage_class(found.attributes.inode, class.as_deref()).await?)
    }

    /// Changes the files first, so that a repeated call still finds the class that they have inherited.
    async fn change_directory(&self, found: &InodeStatus, own: Option<String>, new: Option<String>) -> Result<()> {
        let directory = found.attributes.inode;
        let client = self.client();
        // Setting the current value again checks the permissions and the cluster level before any file changes.
        client.set_directory_class(directory, found.storage_class.as_deref()).await?;
        self.change_tree(ClassInheritance { directory, old: self.class_in_force(found).await?, new }, false).await?;
        Ok(client.set_directory_class(directory, own.as_deref()).await?)
    }

    /// Changes the inheriting files below a directory. Subdirectories with a class of their own are skipped unless `enters_all` is set.
    async fn change_tree(&self, top: ClassInheritance, enters_all: bool) -> Result<()> {
        let mut pending = vec![top];
        while let Some(ClassInheritance { directory, old, new }) = pending.pop() {
            let mut after = Vec::new();
            let mut more = true;
            while more {
                let entries;
                (entries, more) = match self.client().status_page(directory, &after).await {
                    Err(error) if error.code() == Code::NotFound => break,
                    page => page?,
                };
                after = entries.last().map(|(name, _)| name.as_bytes().to_vec()).unwrap_or_default();
                let mut files = Vec::new();
                for (_, InodeStatus { attributes, storage_class: class, .. }) in entries {
                    let directory = attributes.inode;
                    match attributes.kind {
                        Kind::File if class != new && (class.is_none() || class == old) => files.push(attributes.inode),
                        Kind::Directory if class.is_none() => {
                            pending.push(ClassInheritance { directory, old: old.clone(), new: new.clone() });
                        }
                        Kind::Directory if enters_all => {
                            pending.push(ClassInheritance { directory, old: None, new: class })
                        }
                        _ => {}
                    }
                }
                let changes = stream::iter(files).map(|file| self.change_if_present(file, new.as_deref()));
                changes.buffer_unordered(CONCURRENT_FILES).try_collect::<()>().await?;
            }
        }
        Ok(())
    }

    async fn change_if_present(&self, file: InodeId, class: Option<&str>) -> Result<()> {
        match self.client().set_storage_class(file, class).await {
            Err(error) if error.code() == Code::NotFound => Ok(()),
            changed => Ok(changed?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn catalog(names: &[&str]) -> ClassCatalog {
        let mut catalog = ClassCatalog::default();
        let stages = vec!["ssd".parse().expect("a stage")];
        let class =
            |name: &&str| StorageClass { name: (*name).to_owned(), stages: stages.clone(), ignores_racks: false };
        catalog.classes.extend(names.iter().map(class));
        catalog
    }

    fn policies(catalog: &ClassCatalog) -> Vec<String> {
        let policies = catalog.classes.iter().map(|class| policy(catalog, class));
        policies.map(|policy| format!("{} {} {:?}", policy.name, policy.id, policy.creation.types)).collect()
    }

    #[test]
    fn policies_of_hdfs_keep_their_ids() {
        let catalog = catalog(&["ALL_SSD", "FAST"]);
        assert_eq!(policies(&catalog), ["HOT 7 [1]", "STANDARD_IA 17 [1]", "ALL_SSD 12 [2]", "FAST 19 [2]"]);
        assert_eq!(class_of(&catalog, "hot").as_deref(), Ok(STANDARD));
        let error = class_of(&catalog, "COLD").expect_err("the class is not defined");
        assert!(error.message.contains("name COLD; use one of HOT, STANDARD_IA, ALL_SSD, FAST"), "{error}");
    }

    #[test]
    fn class_named_hot_replaces_the_alias() {
        let catalog = catalog(&[HOT]);
        assert_eq!(policies(&catalog), ["STANDARD 16 [1]", "STANDARD_IA 17 [1]", "HOT 7 [2]"]);
        assert_eq!(class_of(&catalog, HOT).as_deref(), Ok(HOT));
    }
}
