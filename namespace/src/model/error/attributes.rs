//! The refusals that concern extended attributes, quotas and times to live.

subject! {
    attributes:
    QuotaExceeded = 44 { 0 place: String, 1 counted: QuotaKind, 2 limit: u64, 3 needed: u64 }
        => counted.reason(), at place,
        ("quota exceeded: {needed} {counted} would be used, and the limit is {limit}"),
        remedy ("remove some, or raise the quota");
    XattrName = 45 { 0 name: String } => Code::NotSupported,
        ("{name:?} is not a valid attribute name"),
        remedy ("use up to 255 bytes that begin with user., trusted. or security.");
    XattrTooLarge = 46 { 0 place: String, 1 name: String, 2 limit: u64 } => Code::TooLarge, at place,
        ("the attribute {name} is longer than {limit} bytes"), remedy ("store it as a file");
    XattrExists = 47 { 0 place: String, 1 name: String } => Code::Exists, at place,
        ("the attribute {name} already exists");
    NoXattr = 48 { 0 place: String, 1 name: String } => Code::NoAttribute, at place, ("has no attribute {name}");
    TooManyXattrs = 49 { 0 place: String, 1 limit: u32 } => Code::TooLarge, at place,
        ("the limit of {limit} attributes is reached"), remedy ("remove one");
    UserXattr = 56 { 0 place: String } => Code::NotPermitted, at place,
        ("operation not permitted: only files and directories can have user attributes");
    BadTtl = 106 { 0 place: String, 1 least_nanos: u64 } => Code::InvalidArgument, at place,
        ("the time to live must be at least {}", nanos(*least_nanos));
    TooManyAged = 107 { 0 count: u64, 1 limit: u32 } => Code::InvalidArgument,
        ("cannot remove {count} expired entries at once"), remedy ("specify at most {limit}");
    TooManyNoted = 180 { 0 limit: u32 } => Code::InvalidArgument,
        ("one request can record at most {limit} reads"), remedy ("send several");
}
