//! The refusals that concern the extents and the inline content of files.

subject! {
    content:
    InlineTooLarge = 28 { 0 length: ByteSize, 1 limit: ByteSize } => Code::TooLarge,
        ("{length} exceeds the limit of {limit} for inline content"), remedy ("write the file as blocks");
    FileTooLarge = 37 { 0 inode: InodeId, 1 limit: ByteSize } => Code::TooLarge,
        ("{inode} would exceed the maximum length of {limit}"), remedy ("continue in another file");
    TooManyExtents = 63 { 0 inode: InodeId, 1 limit: u32 } => Code::TooLarge,
        ("{inode} has more than {limit} extents in the range, too many for one step"),
        remedy ("change parts of the range first");
    InlineInTheWay = 64 { 0 inode: InodeId, 1 length: ByteSize } => Code::StoredOtherwise,
        ("{inode} stores its first {length} inline, so no block can follow"), remedy ("rewrite those bytes as a block");
    StoredInBlocks = 65 { 0 inode: InodeId } => Code::StoredOtherwise,
        ("{inode} is stored in blocks and accepts no inline content"), remedy ("write the bytes to a block first");
    BadEdits = 66 { 0 inode: InodeId, 1 limit: u32 } => Code::InvalidArgument,
        ("invalid edits of {inode}: send 1 to {limit}, in order and without overlap, either all inline or all in \
          blocks of this request, and use every block");
    RangesOverlap = 67 { 0 inode: InodeId } => Code::InvalidArgument,
        ("a range of {inode} cannot be cloned onto itself"), remedy ("choose ranges that do not overlap");
    SourceShared = 69 { 0 inode: InodeId } => Code::InvalidArgument,
        ("{inode} is open or has several hard links, and cannot be concatenated to another file"),
        remedy ("clone it, then remove it");
    BadSources = 68 { 0 inode: InodeId, 1 limit: u32 } => Code::InvalidArgument,
        ("invalid sources to concatenate to {inode}"), remedy ("specify 1 to {limit} other files");
    InlineBeyondBlock = 81 { 0 place: String, 1 length: ByteSize, 2 block_size: ByteSize }
        => Code::NotSupported, of place,
        ("has {length} of inline content, more than its block size of {block_size}, and cannot be appended to"),
        remedy ("write it again");
    ExtentsReplaced = 82 { 0 inode: InodeId } => Code::SourceChanged,
        ("most of the data to compact in {inode} has been overwritten"), remedy ("plan the compaction again");
    ChangedMeanwhile = 500 { 0 place: String } => Code::PreconditionFailed, of place,
        ("was changed by another client"), remedy ("check it, and repeat the change if it still applies");
    BadJoin = 83 { 0 inode: InodeId, 1 limit: u32 } => Code::InvalidArgument,
        ("invalid extents to compact in {inode}: specify 1 to {limit}, in order, that fill the block");
}
