//! Decodes the operations that change the content of files.

use namespace::command::{
    AllocateBlocks, CloneRange, Command, Concat, ContentTerms, Edit, Grow, Punch, PutBlocks, ReleaseBlocks, Truncate,
    WriteExtents,
};
use proto::{WireError, v1};
use types::{BlockOffset, ByteSize, Code, NodeId, Timestamp};

use super::{
    ClientRequest, RequestRefusal, TargetConstraints, block_done, destination, invalid_field, layout, ownership, place,
    replication, short_list, spread_rule,
};
use crate::settings::NamenodeSettings;

/// The maximum number of blocks, edits or files in one message. The state machine applies the exact limits.
const MAX_ITEMS: usize = 10_000;

pub(super) fn allocate(allocate: v1::AllocateBlocks, settings: &NamenodeSettings) -> Result<ClientRequest, WireError> {
    let count = allocate.count as usize;
    if count > MAX_ITEMS {
        return Err(invalid_field("AllocateBlocks.count", "is too large"));
    }
    let replica_count = match allocate.replication {
        0 => settings.files.replication,
        count => replication(count, "AllocateBlocks.replication")?,
    };
    let exclude = short_list(allocate.exclude, "AllocateBlocks.exclude")?;
    let spread = spread_rule(allocate.spread, "AllocateBlocks.spread")?;
    let command = Command::AllocateBlocks(AllocateBlocks { wanted: replica_count, targets: vec![Vec::new(); count] });
    Ok(ClientRequest::Command(
        command,
        Some(TargetConstraints {
            exclude,
            avoid: short_list(allocate.avoid, "AllocateBlocks.avoid")?,
            only_node: allocate.only_node.map(NodeId::new),
            client_host: allocate.client_host,
            spread,
            class: None,
        }),
    ))
}

pub(super) fn release(release: v1::ReleaseBlocks) -> Result<Command, WireError> {
    check_count(release.blocks.len(), "ReleaseBlocks.blocks")?;
    let block = |wire| proto::block_id(Some(wire), "ReleaseBlocks.blocks");
    Ok(Command::ReleaseBlocks(ReleaseBlocks {
        blocks: release.blocks.into_iter().map(block).collect::<Result<_, _>>()?,
    }))
}

pub(super) fn write(write: v1::WriteExtents, settings: &NamenodeSettings) -> Result<WriteExtents, RequestRefusal> {
    check_count(write.blocks.len(), "WriteExtents.blocks")?;
    check_count(write.edits.len(), "WriteExtents.edits")?;
    if write.inline.as_ref().is_some_and(|inline| inline.len() as u64 > namespace::MAX_INLINE.get()) {
        return Err(invalid_field("WriteExtents.inline", "exceeds the limit for inline content").into());
    }
    let bytes: u64 = write.edits.iter().map(|edit| edit.content.len() as u64).sum();
    if bytes > settings.files.inline_max.get() {
        let limit = settings.files.inline_max;
        let message = format!("{bytes} bytes exceed the limit of {limit} for inline content; write blocks");
        return Err(RequestRefusal { class: Code::TooLarge.into(), message });
    }
    let block = |wire| block_done(wire, "WriteExtents.blocks");
    Ok(WriteExtents {
        place: place(write.place, "WriteExtents.place")?,
        blocks: write.blocks.into_iter().map(block).collect::<Result<_, _>>()?,
        edits: write.edits.into_iter().map(edit).collect::<Result<_, _>>()?,
        append: write.append,
        min_replicas: settings.files.min_replicas,
        terms: terms(write.terms, settings),
        inline: write.inline,
        verified: None,
    })
}

fn edit(wire: v1::Edit) -> Result<Edit, WireError> {
    let v1::Edit { offset, length, block, block_offset, content } = wire;
    match block {
        None if length == 0 && block_offset == 0 => Ok(Edit::Bytes { offset, content }),
        Some(_) if content.is_empty() => Ok(Edit::Block {
            offset,
            length: ByteSize::new(length),
            block: proto::block_id(block, "Edit.block")?,
            block_offset: BlockOffset::new(block_offset),
        }),
        None | Some(_) => Err(invalid_field("Edit.content", "cannot be combined with a block range")),
    }
}

pub(super) fn truncate(truncate: v1::Truncate, settings: &NamenodeSettings) -> Result<Command, WireError> {
    let length = truncate.length;
    let terms = terms(truncate.terms, settings);
    Ok(Command::Truncate(Truncate { place: place(truncate.place, "Truncate.place")?, length, terms }))
}

pub(super) fn grow(grow: v1::Grow, settings: &NamenodeSettings) -> Result<Command, WireError> {
    Ok(Grow { place: place(grow.place, "Grow.place")?, length: grow.length, terms: terms(grow.terms, settings) }.into())
}

pub(super) fn punch(punch: v1::Punch, settings: &NamenodeSettings) -> Result<Command, WireError> {
    let offset = punch.offset;
    let length = punch.length;
    let terms = terms(punch.terms, settings);
    Ok(Command::Punch(Punch { place: place(punch.place, "Punch.place")?, offset, length, terms }))
}

pub(super) fn clone_range(clone: v1::CloneRange, settings: &NamenodeSettings) -> Result<Command, WireError> {
    Ok(Command::CloneRange(CloneRange {
        from: place(clone.from, "CloneRange.from")?,
        offset: clone.offset,
        length: clone.length,
        to: place(clone.to, "CloneRange.to")?,
        to_offset: clone.to_offset,
        terms: terms(clone.terms, settings),
        snapshot: clone.snapshot.map(|wire| super::snapshots::reference(Some(wire))).transpose()?,
        large_step: clone.large_step.then_some(true),
    }))
}

pub(super) fn concat(concat: v1::Concat, settings: &NamenodeSettings) -> Result<Command, WireError> {
    check_count(concat.from.len(), "Concat.from")?;
    let source = |wire| place(Some(wire), "Concat.from");
    Ok(Command::Concat(Concat {
        to: place(concat.to, "Concat.to")?,
        from: concat.from.into_iter().map(source).collect::<Result<_, _>>()?,
        terms: terms(concat.terms, settings),
    }))
}

pub(super) fn put(put: v1::PutBlocks, settings: &NamenodeSettings) -> Result<Command, WireError> {
    check_count(put.blocks.len(), "PutBlocks.blocks")?;
    let wire = put.destination.ok_or(invalid_field("PutBlocks.destination", "is missing"))?;
    let block = |wire| block_done(wire, "PutBlocks.blocks");
    Ok(Command::PutBlocks(PutBlocks {
        destination: destination(wire, "PutBlocks.destination")?,
        ownership: ownership(put.ownership)?,
        layout: layout(put.layout, settings)?,
        blocks: put.blocks.into_iter().map(block).collect::<Result<_, _>>()?,
        min_replicas: settings.files.min_replicas,
        mtime: put.mtime.map(Timestamp::from_signed_nanos),
    }))
}

fn terms(wire: Option<v1::ContentTerms>, settings: &NamenodeSettings) -> ContentTerms {
    let v1::ContentTerms { mtime, clear_suid } = wire.unwrap_or_default();
    ContentTerms {
        mtime: mtime.map(Timestamp::from_signed_nanos),
        clear_suid,
        grace_nanos: u64::try_from(settings.removal.delete_grace.as_nanos()).unwrap_or(u64::MAX),
        inline_max: settings.files.inline_max,
    }
}

fn check_count(count: usize, field: &'static str) -> Result<(), WireError> {
    if count > MAX_ITEMS { Err(invalid_field(field, "has too many items")) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use v1::op::Kind;

    use super::*;

    #[test]
    fn invalid_edits_are_refused_and_settings_applied() {
        let settings = NamenodeSettings::default();
        let decode = |kind| super::super::request(Some(kind), &settings);
        let place = || Some(v1::Where { base: 9, path: Vec::new() });
        let block = || Some(v1::BlockId { inode: 5, number: 1 });
        let refusal = |kind| decode(kind).map_err(|refusal| refusal.class.code());
        let write = |edits| {
            Kind::WriteExtents(v1::WriteExtents {
                place: place(),
                blocks: vec![],
                edits,
                append: false,
                terms: None,
                inline: None,
            })
        };
        let block_and_content = v1::Edit { block: block(), content: b"x".to_vec(), ..Default::default() };
        assert_eq!(refusal(write(vec![block_and_content])), Err(Code::InvalidArgument));
        let length_without_block = v1::Edit { length: 5, content: b"x".to_vec(), ..Default::default() };
        assert_eq!(refusal(write(vec![length_without_block])), Err(Code::InvalidArgument));
        let oversized_edit = v1::Edit { content: vec![0; (16 << 10) + 1], ..Default::default() };
        assert_eq!(refusal(write(vec![oversized_edit])), Err(Code::TooLarge));
        assert_eq!(refusal(write(vec![v1::Edit::default(); MAX_ITEMS + 1])), Err(Code::InvalidArgument));
        let allocate =
            |count, replication| Kind::AllocateBlocks(v1::AllocateBlocks { count, replication, ..Default::default() });
        assert_eq!(refusal(allocate(u32::MAX, 3)), Err(Code::InvalidArgument));
        assert_eq!(refusal(allocate(1, 256)), Err(Code::InvalidArgument));
        let unknown_spread = v1::AllocateBlocks { count: 1, spread: 9, ..Default::default() };
        assert_eq!(refusal(Kind::AllocateBlocks(unknown_spread)), Err(Code::InvalidArgument));
        let Ok(ClientRequest::Command(Command::AllocateBlocks(AllocateBlocks { wanted: 3, targets }), Some(_))) =
            decode(allocate(2, 0))
        else {
            panic!("expected a decoded command");
        };
        assert_eq!(targets.len(), 2);
        let no_place = v1::Truncate { place: None, length: 1, terms: None };
        assert_eq!(refusal(Kind::Truncate(no_place)), Err(Code::InvalidArgument));
        let release = v1::ReleaseBlocks { blocks: vec![v1::BlockId { inode: 0, number: 1 }] };
        assert_eq!(refusal(Kind::ReleaseBlocks(release)), Err(Code::InvalidArgument));
        let truncate = v1::Truncate { place: place(), length: 1, terms: None };
        let Ok(ClientRequest::Command(Command::Truncate(Truncate { terms, .. }), None)) =
            decode(Kind::Truncate(truncate))
        else {
            panic!("expected a decoded command");
        };
        assert_eq!((terms.inline_max, terms.grace_nanos), (settings.files.inline_max, 600_000_000_000));
    }
}
