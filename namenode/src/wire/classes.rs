//! Converts the names of storage classes in operations.
//!
//! Commands hold ids. An operation is decoded without its class, and [`assign`] then adds the id that [`resolve`] has found.

use namespace::Error;
use namespace::class::ClassTable;
use namespace::command::{
    Command, CompleteUpload, Create, CreateUpload, OpenHandle, Publish, PublishedContent, PutBlocks, PutInline,
    SetDirectoryPolicy, SetFileClass,
};
use namespace::directory_policy::DirectorySetting;
use proto::v1::op::Kind;
use proto::{WireError, v1};
use types::storage_class::{ClassId, StorageClass};

use super::ClientRequest;
use super::fields::place;
use super::inherited::requested_layout;

pub(super) fn set_file_class(wire: v1::SetFileClass) -> Result<Command, WireError> {
    Ok(SetFileClass { place: place(wire.place, "SetFileClass.place")?, class: None, offset: wire.offset }.into())
}

/// Returns the name of the class that an operation requests, if it requests one.
pub(crate) fn requested(kind: &Kind) -> Option<&str> {
    use v1::set_directory_policy::Setting;
    let name = match kind {
        Kind::AllocateBlocks(v1::AllocateBlocks { storage_class, .. })
        | Kind::CreateUpload(v1::CreateUpload { storage_class, .. })
        | Kind::SetFileClass(v1::SetFileClass { storage_class, .. })
        | Kind::SetDirectoryPolicy(v1::SetDirectoryPolicy {
            setting: Some(Setting::StorageClass(storage_class)),
            ..
        }) => storage_class,
        other => &requested_layout(other)?.storage_class,
    };
    Some(name.as_str()).filter(|name| !name.is_empty())
}

/// Returns the id of a requested class.
pub(crate) fn resolve(name: &str, classes: &ClassTable) -> Result<ClassId, Error> {
    // An overlong name is unknown as well. Only its beginning is repeated in the message.
    let name = &name[..name.floor_char_boundary(2 * StorageClass::MAX_NAME)];
    classes.find(name).map_err(Error::from)
}

/// Sets the storage class of a request: the class that it names, or else the inherited one.
pub(crate) fn assign(request: &mut ClientRequest, named: Option<ClassId>, inherited: Option<ClassId>) {
    let ClientRequest::Command(command, targets) = request else { return };
    match command {
        Command::Create(Create { layout, .. })
        | Command::PutInline(PutInline { layout, .. })
        | Command::PutBlocks(PutBlocks { layout, .. }) => layout.class = named.or(inherited),
        Command::OpenHandle(OpenHandle { create: Some(create), .. }) => create.layout.class = named.or(inherited),
        Command::Publish(Publish { publication }) => match &mut publication.content {
            PublishedContent::Inline { layout, .. } => layout.class = named.or(inherited),
            PublishedContent::Copied { layout, class, .. } => (layout.class, *class) = (inherited, named),
            PublishedContent::Written { .. } | PublishedContent::Directory { .. } => {}
        },
        Command::CompleteUpload(CompleteUpload { completion }) => {
            completion.layout.class = inherited;
            completion.class = named;
        }
        Command::CreateUpload(CreateUpload { class, .. })
        | Command::SetFileClass(SetFileClass { class, .. })
        | Command::SetDirectoryPolicy(SetDirectoryPolicy { setting: DirectorySetting::Class { class }, .. }) => {
            *class = named;
        }
        Command::AllocateBlocks(_) => targets.iter_mut().for_each(|targets| targets.class = named),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::NamenodeSettings;
    use crate::wire::request;

    /// Returns each operation that creates a file or an upload, with this class.
    fn operations(class: &str) -> [Kind; 8] {
        let layout = || Some(v1::Layout { storage_class: class.to_owned(), ..Default::default() });
        let place = || Some(v1::Where::default());
        let ownership = Some(v1::Ownership::default());
        let destination = || Some(v1::Destination { place: place(), ..Default::default() });
        let put = v1::PutInline { destination: destination(), ownership, layout: layout(), ..Default::default() };
        let copy =
            v1::CopyOf { source: Some(v1::Source { inode: 5, ..Default::default() }), ownership, layout: layout() };
        let publish = |content| Kind::Publish(v1::Publish { content: Some(content), ..Default::default() });
        let create = Some(v1::NewOpenFile { ownership, layout: layout(), exclusive: false });
        let upload = Some(v1::UploadName { id: 5, ..Default::default() });
        [
            Kind::Create(v1::Create { ownership, layout: layout(), ..Default::default() }),
            Kind::PutInline(put.clone()),
            Kind::PutBlocks(v1::PutBlocks {
                destination: destination(),
                ownership,
                layout: layout(),
                ..Default::default()
            }),
            Kind::OpenHandle(v1::OpenHandle { place: place(), create, ..Default::default() }),
            publish(v1::publish::Content::Inline(put)),
            publish(v1::publish::Content::Copied(copy)),
            Kind::CompleteUpload(v1::CompleteUpload { upload, ownership, layout: layout(), ..Default::default() }),
            Kind::CreateUpload(v1::CreateUpload { storage_class: class.to_owned(), ..Default::default() }),
        ]
    }

    /// Returns the cluster level that the command of an operation needs, which is 3 exactly if it has a class.
    fn level(kind: Kind, inherited: Option<ClassId>) -> u32 {
        let named = requested(&kind).map(|name| resolve(name, &ClassTable::default()).expect("a built-in class"));
        let mut request = request(Some(kind), &NamenodeSettings::default()).expect("valid");
        assign(&mut request, named, inherited);
        let ClientRequest::Command(command, _) = request else { panic!("expected a command") };
        command.since().get()
    }

    #[test]
    fn named_and_inherited_classes_reach_the_command() {
        assert_eq!(operations("").map(|kind| level(kind, None)), [1; 8]);
        assert_eq!(operations("standard_ia").map(|kind| level(kind, None)), [3; 8]);
        let inherited = operations("").map(|kind| level(kind, Some(ClassId::STANDARD_IA)));
        assert_eq!(inherited, [3, 3, 3, 3, 3, 3, 3, 1], "an upload inherits on completion");
    }
}
