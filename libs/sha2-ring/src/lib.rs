//! The part of the crate `sha2` that this workspace and `s3s` use, implemented by `ring`.
//!
//! `s3s` hashes every signed payload with `sha2`, which uses no vector instructions on a processor without SHA
//! instructions. The workspace therefore replaces that crate with this one: docs/decisions/0124-payload-hashes.md.

#![no_std]

use digest::array::Array;
use digest::block_api::{
    Block, BlockSizeUser, Buffer, BufferKindUser, Eager, FixedOutputCore, OutputSizeUser, UpdateCore,
};
use digest::consts::{U32, U64, U128};
pub use digest::{self, Digest};
use digest::{HashMarker, Output};
use ring::digest::{Context, SHA256, SHA512};

macro_rules! hasher {
    ($name:ident, $core:ident, $algorithm:ident, block: $block:ty, output: $output:ty) => {
        digest::buffer_fixed!(
            /// Computes a hash incrementally, through [`Digest`].
            pub struct $name($core);
            impl: BaseFixedTraits Default Clone HashMarker;
        );

        /// Hashes whole blocks. `hmac` requires this interface.
        #[derive(Clone)]
        pub struct $core(Context);

        impl Default for $core {
            fn default() -> Self {
                Self(Context::new(&$algorithm))
            }
        }

        impl core::fmt::Debug for $core {
            fn fmt(&self, formatter: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                formatter.debug_struct(stringify!($core)).finish_non_exhaustive()
            }
        }

        impl HashMarker for $core {}

        impl BlockSizeUser for $core {
            type BlockSize = $block;
        }

        impl OutputSizeUser for $core {
            type OutputSize = $output;
        }

        impl BufferKindUser for $core {
            type BufferKind = Eager;
        }

        impl UpdateCore for $core {
            fn update_blocks(&mut self, blocks: &[Block<Self>]) {
                self.0.update(Array::slice_as_flattened(blocks));
            }
        }

        impl FixedOutputCore for $core {
            fn finalize_fixed_core(&mut self, buffer: &mut Buffer<Self>, output: &mut Output<Self>) {
                self.0.update(buffer.get_data());
                output.copy_from_slice(self.0.clone().finish().as_ref());
            }
        }
    };
}

hasher!(Sha256, Sha256Core, SHA256, block: U64, output: U32);
hasher!(Sha512, Sha512Core, SHA512, block: U128, output: U64);

#[cfg(test)]
mod tests {
    use hmac::{Hmac, KeyInit as _, Mac as _};

    use super::*;

    #[test]
    fn hashes_match_ring_for_every_length_and_split() {
        let bytes: [u8; 260] = core::array::from_fn(|index| (index % 251) as u8);
        for message in (0..=bytes.len()).map(|length| &bytes[..length]) {
            let sha256 = ring::digest::digest(&SHA256, message);
            let sha512 = ring::digest::digest(&SHA512, message);
            for (head, tail) in (0..=message.len()).map(|split| message.split_at(split)) {
                assert_eq!(Sha256::new_with_prefix(head).chain_update(tail).finalize().as_slice(), sha256.as_ref());
                assert_eq!(Sha512::new_with_prefix(head).chain_update(tail).finalize().as_slice(), sha512.as_ref());
            }
        }
    }

    /// These are test cases 2 and 6 of RFC 4231.
    #[test]
    fn hmac_matches_published_values() {
        let sign = |key: &[u8], message: &str| {
            let mac = Hmac::<Sha256>::new_from_slice(key).expect("every key length is valid");
            hex::encode(mac.chain_update(message).finalize().into_bytes())
        };
        assert_eq!(
            sign(b"Jefe", "what do ya want for nothing?"),
            "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843"
        );
        assert_eq!(
            sign(&[0xaa; 131], "Test Using Larger Than Block-Size Key - Hash Key First"),
            "60e431591ee0b67f0d8a26aacbf5b77f8e0bc6213728c5140546040f0ee37f54"
        );
    }
}
