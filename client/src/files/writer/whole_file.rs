//! Stores a small file with one operation, which needs no lease and no task.

use bytes::Bytes;
use proto::v1;
use proto::v1::op::Kind as Op;
use types::Reason;

use super::level;
use super::whole_block::{repeat_on_key_change, store};
use crate::boxed;
use crate::client::Client;
use crate::metadata::{Metadata, Scope};
use crate::model::attributes::Attributes;
use crate::model::error::Fault;
use crate::model::named_key::KeyName;
use crate::model::options::CreateOptions;
use crate::model::place::Place;
use crate::model::placement::Copies;
use crate::model::wire;

/// Stores a file of one block: it writes the block, and then creates the file with one operation.
#[boxed]
pub(crate) async fn put_block(
    client: &Client,
    place: &Place,
    content: Bytes,
    options: &CreateOptions,
) -> Result<Attributes, Fault> {
    let put = |key| put_block_under(client, place, content.clone(), options, key);
    if let Some(key) = &client.0.encryption_key {
        return put(Some(key.clone())).await;
    }
    if let Some(key) = client.0.policy_cache.key_at(place) {
        match put(Some(key)).await {
            // The cached key may be outdated.
            Err(fault) if fault.is_unusable_key() || fault.reason() == Some(Reason::KeyMismatch) => {
                client.0.policy_cache.record_key(place, None);
            }
            result => return result,
        }
    }
    let attempt = || async {
        let key = client.fetch_new_file_key(v1::intended_path::Kind::Place(wire::place(place))).await?;
        client.0.policy_cache.record_key(place, key.clone());
        put(key).await
    };
    repeat_on_key_change(attempt).await
}

async fn put_block_under(
    client: &Client,
    place: &Place,
    content: Bytes,
    options: &CreateOptions,
    key: Option<KeyName>,
) -> Result<Attributes, Fault> {
    let default = Copies { replication: client.defaults().replication, spread: None };
    let expected = client.0.policy_cache.copies_at(place).unwrap_or(default);
    let copies = Copies { replication: options.replication.unwrap_or(expected.replication), ..expected };
    let class = client.0.storage_class.clone().or_else(|| client.0.policy_cache.class_at(place));
    let _reserved = client.0.spares.reserve(client.requester(), 1).await;
    let block =
        store(&client.storing_in(class).encrypting_with(key), vec![content], copies, level(client, options.durability))
            .await?;
    let put = v1::PutBlocks {
        destination: Some(wire::destination(place, options)),
        ownership: Some(wire::file_ownership(&client.0.config.user, options)),
        layout: Some(client.wire_layout(options)),
        blocks: vec![block.to_wire()],
        mtime: options.mtime.map(types::Timestamp::signed_nanos),
    };
    let stored = client.0.metadata.attributes(Op::PutBlocks(put), Scope::Lease(block.allocation.session)).await?;
    block.allocation.mark_committed();
    if options.replication.is_none() {
        client.0.policy_cache.record_copies(place, stored.copies(), default);
    }
    if client.0.storage_class.is_none() {
        client.0.policy_cache.record_class(place, client.0.metadata.classes().of_file(stored.inode));
    }
    Ok(stored)
}

/// Stores an inline file with one operation.
#[boxed(Sync)]
pub(crate) async fn put_inline(
    client: &Client,
    place: &Place,
    content: Bytes,
    options: &CreateOptions,
) -> Result<Attributes, Fault> {
    let put = v1::PutInline {
        destination: Some(wire::destination(place, options)),
        ownership: Some(wire::file_ownership(&client.0.config.user, options)),
        layout: Some(client.wire_layout(options)),
        content,
        mtime: options.mtime.map(types::Timestamp::signed_nanos),
    };
    match client.0.metadata.call(Op::PutInline(put), Scope::Update).await?.0 {
        v1::reply::Result::Attributes(attributes)
        | v1::reply::Result::Created(v1::Created { attributes: Some(attributes), .. }) => wire::attributes(attributes),
        v1::reply::Result::Done(_) => {
            let stat = Op::Stat(v1::Stat { place: Some(wire::place(place)), with_writers: false });
            client.0.metadata.attributes(stat, Scope::Read).await
        }
        other => Err(Metadata::unexpected(&other)),
    }
}
