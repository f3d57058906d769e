//! Applies directory policies (`namespace::directory_policy`) to the operations that create files: the default
//! replication and the rack rule.

use namespace::command::{
    Command, CompleteUpload, Create, NewPart, OpenHandle, PartContent, Publish, PublishedContent, PutBlocks, PutInline,
    PutPart,
};
use namespace::directory_policy::{DirectoryPolicy, IntendedPath};
use namespace::placement;
use proto::v1;
use proto::v1::op::Kind;

use super::place;

/// Returns the path of the file that an operation creates. Returns `None` if it creates none, or if the path is
/// invalid, which decoding reports later.
pub(crate) fn intended_path(kind: &Kind) -> Option<IntendedPath> {
    let from_place = |wire: Option<&v1::Where>| Some(IntendedPath::Place(place(wire.cloned(), "place").ok()?));
    let from_destination = |wire: Option<&v1::Destination>| from_place(wire?.place.as_ref());
    let key = |bucket: &str, key: &[u8]| Some(IntendedPath::Key { bucket: bucket.to_owned(), key: key.to_vec() });
    let upload = |wire: Option<&v1::UploadName>| wire.and_then(|name| key(&name.bucket, &name.key));
    match kind {
        Kind::Create(v1::Create { destination: Some(destination), .. }) => from_destination(Some(destination)),
        Kind::Create(create) => match create.meant_for.as_ref()?.kind.as_ref()? {
            v1::intended_path::Kind::Place(place) => from_place(Some(place)),
            v1::intended_path::Kind::Object(object) => key(&object.bucket, &object.key),
        },
        Kind::PutInline(put) => from_destination(put.destination.as_ref()),
        Kind::PutBlocks(put) => from_destination(put.destination.as_ref()),
        Kind::OpenHandle(open) if open.create.is_some() => from_place(open.place.as_ref()),
        Kind::Publish(publish) => key(&publish.bucket, &publish.key),
        Kind::PutPart(put) => upload(put.upload.as_ref()),
        Kind::CompleteUpload(complete) => upload(complete.upload.as_ref()),
        _ => None,
    }
}

/// Returns the layout that an operation requests for a new file.
pub(super) const fn requested_layout(kind: &Kind) -> Option<&v1::Layout> {
    use v1::publish::Content as Published;
    match kind {
        Kind::Create(v1::Create { layout, .. })
        | Kind::PutInline(v1::PutInline { layout, .. })
        | Kind::PutBlocks(v1::PutBlocks { layout, .. })
        | Kind::OpenHandle(v1::OpenHandle { create: Some(v1::NewOpenFile { layout, .. }), .. })
        | Kind::Publish(v1::Publish { content: Some(Published::Inline(v1::PutInline { layout, .. })), .. })
        | Kind::Publish(v1::Publish { content: Some(Published::Copied(v1::CopyOf { layout, .. })), .. })
        | Kind::CompleteUpload(v1::CompleteUpload { layout, .. }) => layout.as_ref(),
        _ => None,
    }
}

/// Returns whether an operation creates a file that gets its name later.
pub(crate) const fn is_unnamed(kind: Option<&Kind>) -> bool {
    matches!(kind, Some(Kind::Create(v1::Create { destination: None, .. })))
}

/// Sets the inherited replication in an operation, unless it requests its own.
pub(crate) fn inherit(kind: &mut Kind, policy: DirectoryPolicy) {
    use v1::publish::Content as Published;
    use v1::put_part::Content as Part;
    let layout = match kind {
        Kind::Create(create) => &mut create.layout,
        Kind::PutInline(put) => &mut put.layout,
        Kind::PutBlocks(put) => &mut put.layout,
        Kind::OpenHandle(v1::OpenHandle { create: Some(create), .. }) => &mut create.layout,
        Kind::Publish(v1::Publish { content: Some(Published::Inline(put)), .. }) => &mut put.layout,
        Kind::Publish(v1::Publish { content: Some(Published::Copied(copy)), .. }) => &mut copy.layout,
        Kind::CompleteUpload(complete) => &mut complete.layout,
        Kind::PutPart(v1::PutPart { content: Some(Part::Shared(range)), .. }) => {
            return inherit_replication(&mut range.replication, policy);
        }
        _ => return,
    };
    inherit_replication(&mut layout.get_or_insert_default().replication, policy);
}

fn inherit_replication(replication: &mut u32, policy: DirectoryPolicy) {
    if let (0, Some(count)) = (*replication, policy.replication) {
        *replication = count.into();
    }
}

/// Sets the inherited rack rule of the file that a command creates.
pub(crate) fn spread(command: &mut Command, rule: Option<placement::Policy>) {
    match command {
        Command::Create(Create { layout, .. })
        | Command::PutInline(PutInline { layout, .. })
        | Command::PutBlocks(PutBlocks { layout, .. }) => {
            layout.spread = rule;
        }
        Command::OpenHandle(OpenHandle { create: Some(create), .. }) => create.layout.spread = rule,
        Command::Publish(Publish { publication }) => match &mut publication.content {
            PublishedContent::Inline { layout, .. } | PublishedContent::Copied { layout, .. } => layout.spread = rule,
            PublishedContent::Written { .. } | PublishedContent::Directory { .. } => {}
        },
        Command::CompleteUpload(CompleteUpload { completion }) => completion.layout.spread = rule,
        Command::PutPart(PutPart { part: NewPart { content: PartContent::Shared { spread, .. }, .. }, .. }) => {
            *spread = rule
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ClientRequest, request};
    use super::*;
    use crate::settings::NamenodeSettings;

    fn destination(path: &str) -> Option<v1::Destination> {
        let place = v1::Where { base: 0, path: path.into() };
        Some(v1::Destination { place: Some(place), overwrite: false, parents: false })
    }

    fn layout_of(mut kind: Kind) -> namespace::command::FileLayout {
        let rule = Some(placement::Policy::Spread);
        inherit(&mut kind, DirectoryPolicy { replication: Some(2), spread: rule, ..DirectoryPolicy::default() });
        let Ok(ClientRequest::Command(mut command, _)) = request(Some(kind), &NamenodeSettings::default()) else {
            panic!("expected a decoded command")
        };
        spread(&mut command, rule);
        match command {
            Command::Create(Create { layout, .. })
            | Command::PutInline(PutInline { layout, .. })
            | Command::PutBlocks(PutBlocks { layout, .. }) => layout,
            Command::OpenHandle(OpenHandle { create, .. }) => create.expect("the command creates a file").layout,
            Command::CompleteUpload(CompleteUpload { completion }) => completion.layout,
            Command::PutPart(PutPart { part, .. }) => match part.content {
                PartContent::Shared { replication, spread, .. } => namespace::command::FileLayout {
                    replication,
                    spread,
                    class: None,
                    block_size: types::ByteSize::ZERO,
                },
                PartContent::Written { .. } => panic!("expected shared content"),
            },
            Command::Publish(Publish { publication }) => match publication.content {
                PublishedContent::Inline { layout, .. } | PublishedContent::Copied { layout, .. } => layout,
                PublishedContent::Written { .. } | PublishedContent::Directory { .. } => {
                    panic!("expected inline or copied content")
                }
            },
            other => panic!("unexpected command: {other:?}"),
        }
    }

    #[test]
    fn new_files_inherit_policy_unless_they_override_it() {
        let ownership = || Some(v1::Ownership { mode: 0o644, ..Default::default() });
        let upload = || Some(v1::UploadName { bucket: "bucket".to_owned(), key: b"a/k".to_vec(), id: 7 });
        let source = v1::Source {
            bucket: "bucket".to_owned(),
            key: b"s".to_vec(),
            inode: 5,
            etag: "e".to_owned(),
            snapshot: None,
        };
        let bucket = "bucket".to_owned();
        let key = b"a/k".to_vec();
        let with_replication = |replication| Some(v1::Layout { replication, ..Default::default() });
        let intended =
            v1::intended_path::Kind::Object(v1::ObjectName { bucket: bucket.clone(), key: key.clone(), upload: 0 });
        let meant_for = Some(v1::IntendedPath { kind: Some(intended) });
        let create = v1::Create { ownership: ownership(), meant_for, ..Default::default() };
        let put = v1::PutInline { destination: destination("/a/f"), ownership: ownership(), ..Default::default() };
        let copy = v1::CopyOf { ownership: ownership(), source: Some(source.clone()), ..Default::default() };
        let open = v1::OpenHandle {
            place: Some(v1::Where { base: 0, path: b"/a/f".to_vec() }),
            create: Some(v1::NewOpenFile { ownership: ownership(), ..Default::default() }),
            ..Default::default()
        };
        let put_blocks =
            v1::PutBlocks { destination: destination("/a/f"), ownership: ownership(), ..Default::default() };
        let object = |content| v1::Publish {
            bucket: bucket.clone(),
            key: key.clone(),
            content: Some(content),
            ..Default::default()
        };
        let completion = v1::CompleteUpload { upload: upload(), ownership: ownership(), ..Default::default() };
        let range = v1::put_part::Range { source: Some(source), ..Default::default() };
        let part = v1::PutPart {
            upload: upload(),
            number: 1,
            content: Some(v1::put_part::Content::Shared(range)),
            ..Default::default()
        };
        let kinds = [
            Kind::Create(create.clone()),
            Kind::Create(v1::Create { destination: destination("/a/f"), ..create }),
            Kind::PutInline(put.clone()),
            Kind::PutBlocks(put_blocks),
            Kind::OpenHandle(open),
            Kind::Publish(object(v1::publish::Content::Inline(put.clone()))),
            Kind::Publish(object(v1::publish::Content::Copied(copy))),
            Kind::CompleteUpload(completion),
            Kind::PutPart(part),
        ];
        for kind in kinds {
            assert!(intended_path(&kind).is_some(), "{kind:?}");
            let layout = layout_of(kind.clone());
            assert_eq!((layout.replication, layout.spread), (2, Some(placement::Policy::Spread)), "{kind:?}");
        }
        let layout = layout_of(Kind::PutInline(v1::PutInline { layout: with_replication(5), ..put.clone() }));
        assert_eq!((layout.replication, layout.spread), (5, Some(placement::Policy::Spread)));
        let long_path = v1::Where { base: 0, path: vec![b'/'; 1 << 20] };
        let long_path = Some(v1::Destination { place: Some(long_path), overwrite: false, parents: false });
        for invalid in [None, Some(v1::Destination::default()), long_path] {
            assert_eq!(intended_path(&Kind::PutInline(v1::PutInline { destination: invalid, ..put.clone() })), None);
        }
    }
}
