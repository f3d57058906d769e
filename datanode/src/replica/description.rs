//! The file that describes a stripe beside one of its parity blocks. See docs/formats/stripe.md.

use prost::Message as _;
use proto::v1;
use types::{BlockId, InodeId};

/// The directory of the descriptions in a volume.
pub(crate) const DIRECTORY: &str = "stripes";
/// The maximum length of a file. The largest description, with 516 blocks, takes less than 24 KiB.
pub(crate) const MAX_LENGTH: usize = 64 << 10;
const HEAD: &[u8; 12] = b"AshlarSd\x01\0\0\0";

pub(crate) fn name(parity: BlockId) -> String {
    format!("{:016x}-{:08x}", parity.inode().get(), parity.number())
}

/// Returns the parity block of a file name.
pub(crate) fn parse_name(file: &str) -> Option<BlockId> {
    let (inode, number) = file.split_once('-')?;
    let block = BlockId::new(InodeId::new(u64::from_str_radix(inode, 16).ok()?), u32::from_str_radix(number, 16).ok()?);
    (name(block) == file).then_some(block)
}

pub(crate) fn encode(description: &v1::StripeDescription) -> Vec<u8> {
    let mut bytes = [&HEAD[..], &description.encode_to_vec()].concat();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

/// Returns `None` for a file that is damaged or of another version.
pub(crate) fn decode(bytes: &[u8]) -> Option<v1::StripeDescription> {
    let (content, checksum) = bytes.split_last_chunk()?;
    let is_intact = bytes.len() <= MAX_LENGTH && crc32fast::hash(content) == u32::from_le_bytes(*checksum);
    v1::StripeDescription::decode(content.strip_prefix(HEAD).filter(|_| is_intact)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BODY: &[u8] = b"AshlarSd\x01\0\0\0\x08\x09\x10\x01\x18\x80\x20\x22\x10\x08\x65\x12\x01\x07\x1a\x09\x0a\x02\x08\x05\x10\x01\x18\xe8\x07\x2a\x01\x03";

    fn sample() -> v1::StripeDescription {
        let block = Some(BlockId::new(InodeId::new(5), 0).into());
        let blocks = vec![v1::DescribedBlock { block, generation: 1, length: 1000 }];
        let columns = vec![v1::DescribedColumn { node: 101, storage: vec![7], blocks }];
        v1::StripeDescription { stripe: 9, matrix: 1, column_length: 4096, columns, parity_checksums: vec![3] }
    }

    #[test]
    fn description_encoding_is_stable() {
        let golden = [BODY, &crc32fast::hash(BODY).to_le_bytes()].concat();
        assert_eq!(encode(&sample()), golden);
        assert_eq!(decode(&golden), Some(sample()));
    }

    #[test]
    fn damaged_or_truncated_file_is_rejected() {
        let bytes = encode(&sample());
        for offset in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[offset] ^= 1;
            assert_eq!((decode(&damaged), decode(&bytes[..offset])), (None, None), "byte {offset}");
        }
    }

    #[test]
    fn only_canonical_names_are_listed() {
        let block = BlockId::new(InodeId::new(9), 1);
        assert_eq!(parse_name("0000000000000009-00000001"), Some(block));
        assert_eq!(["9-1", "0000000000000009-00000001.new", ""].map(parse_name), [None; 3]);
    }
}
