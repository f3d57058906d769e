//! Decodes an operation of a client as a query or as another request.

use namespace::audit::AuditedOperation;
use proto::v1::op::Kind;

use crate::queries::ClientQuery;
use crate::settings::NamenodeSettings;
use crate::wire::{self, ClientRequest, RequestRefusal};

/// An operation whose fields are valid.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "a box would cost each command an allocation")]
pub(super) enum DecodedOp {
    Query(ClientQuery),
    Request(ClientRequest),
}

impl DecodedOp {
    pub(super) fn new(kind: Option<Kind>, settings: &NamenodeSettings) -> Result<Self, RequestRefusal> {
        match kind {
            Some(kind) if ClientQuery::accepts(&kind) => Ok(Self::Query(ClientQuery::read(kind)?)),
            other => wire::request(other, settings).map(Self::Request),
        }
    }

    /// Returns the operation as the audit log and the metrics record it.
    pub(super) fn audit(&self) -> AuditedOperation {
        match self {
            Self::Query(query) => query.audit(),
            Self::Request(request) => request.audit(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::v1;
    use types::Code;

    use super::*;

    /// An empty message may be invalid, but must never be refused as an unknown kind.
    #[test]
    fn every_kind_of_operation_has_a_decoder() {
        let mut kinds = 0;
        for field in 4..1000_u32 {
            let mut empty = Vec::new();
            prost::encoding::encode_key(field, prost::encoding::WireType::LengthDelimited, &mut empty);
            empty.push(0);
            let Ok(v1::Op { kind: Some(kind), .. }) = prost::Message::decode(empty.as_slice()) else { continue };
            if let Err(refused) = DecodedOp::new(Some(kind), &NamenodeSettings::default()) {
                assert!(!refused.message.contains("is not served"), "field {field}: {}", refused.message);
            }
            kinds += 1;
        }
        assert!(kinds > 70, "{kinds} kinds");
    }

    #[test]
    fn invalid_queries_are_refused() {
        let place = Some(v1::Where { base: 1, path: Vec::new() });
        for kind in
            [Kind::Stat(v1::Stat { place: None, with_writers: false }), Kind::Access(v1::Access { place, mask: 8 })]
        {
            let refused = DecodedOp::new(Some(kind), &NamenodeSettings::default()).expect_err("an invalid query");
            assert_eq!(refused.class.code(), Code::InvalidArgument);
        }
    }
}
