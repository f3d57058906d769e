//! The operations of WebHDFS that move the content of a file.

use client::{AppendOptions, CreateOptions, FileWriter};
use futures::stream;
use http::header::CONTENT_LENGTH;
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::{Value, json};

use super::query::WebHdfsQuery;
use super::{Body, PLAIN, respond, respond_with_stream};
use crate::data::read::digest;
use crate::operations::{CREATE, Call, OVERWRITE, append_error, checksum_format, creation_error};
use crate::protocol::checksum;
use crate::protocol::exception::{ExceptionClass, Result};
use crate::protocol::messages::{BlockChecksumType, CreateRequest, Permission};

const FILE_MODE: Permission = Permission { mode: 0o644 };

pub(super) async fn open(call: &Call, query: &WebHdfsQuery) -> Result<Response<Body>> {
    let mut file = call.open(&query.path).await?;
    let offset = query.value("offset")?.unwrap_or(0);
    let size = file.attributes().length.get();
    if offset > size {
        return Err(
            ExceptionClass::Io.with(format!("Offset={offset} out of the range [0, {size}); OPEN, path={}", query.path))
        );
    }
    let length = query.value("length")?.unwrap_or(u64::MAX).min(size - offset);
    file.limit(offset + length);
    file.seek(offset);
    let chunks =
        stream::try_unfold((file, call.state.clone(), call.login.name.clone()), |(mut file, state, user)| async move {
            let chunk = file.next_chunk().await?;
            state.metrics.record_read(&user, chunk.as_ref().map_or(0, |chunk| chunk.len()));
            Ok(chunk.map(|chunk| (chunk, (file, state, user))))
        });
    let mut response = respond_with_stream("application/octet-stream", chunks);
    response.headers_mut().insert(CONTENT_LENGTH, length.into());
    Ok(response)
}

pub(super) async fn checksum(call: &Call, query: &WebHdfsQuery) -> Result<Value> {
    let mut file = call.open(&query.path).await?;
    let length = file.attributes().length.get();
    let block_size = file.attributes().block_size.get().max(1);
    let format = checksum_format::load(call.client(), file.attributes().inode).await?;
    let mut blocks = Vec::new();
    for start in (0..length).step_by(block_size as usize) {
        blocks.extend(
            digest(&mut file, start..length.min(start + block_size), BlockChecksumType::Md5OfCrcs, format).await?,
        );
    }
    // Hadoop leaves out the sizes that it does not need.
    let (chunk, crc) = if length == 0 { (0, "CRC32") } else { (format.chunk, format.algorithm()) };
    let chunks = if length > block_size { block_size.div_ceil(chunk.into()) } else { 0 };
    let bytes = [&chunk.to_be_bytes()[..], &chunks.to_be_bytes(), &checksum::of_file(blocks)].concat();
    let algorithm = format!("MD5-of-{chunks}MD5-of-{chunk}{crc}");
    Ok(json!({"FileChecksum": {"algorithm": algorithm, "bytes": hex::encode(&bytes), "length": bytes.len()}}))
}

/// Creates a file or appends to one.
pub(super) async fn upload(call: &Call, query: &WebHdfsQuery, request: Request<Incoming>) -> Result<Response<Body>> {
    let is_new = query.operation == "CREATE";
    let mut file = match is_new {
        true => create(call, query).await?,
        false => {
            call.check_raw_content(&query.path).await?;
            call.check_no_writer_handle(&query.path).await?;
            call.client()
                .append(call.place(&query.path).await?, AppendOptions::default())
                .await
                .map_err(append_error)?
        }
    };
    let mut body = request.into_body();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| ExceptionClass::Io.with(format!("the content did not arrive: {error}")))?;
        let data = frame.into_data().unwrap_or_default();
        call.state.metrics.record_write(&call.login.name, data.len());
        file.write(data).await.map_err(creation_error)?;
    }
    file.close().await.map_err(creation_error)?;
    Ok(respond(if is_new { StatusCode::CREATED } else { StatusCode::OK }, PLAIN, ""))
}

/// Creates a file atomically, so that an interrupted upload leaves nothing behind.
async fn create(call: &Call, query: &WebHdfsQuery) -> Result<FileWriter> {
    let target = call.place(&query.path).await?;
    call.check_raw_creation(&query.path).await?;
    let defaults = call.client().defaults();
    let overwrite = query.flag("overwrite")?
        || query.get("createflag").is_some_and(|flags| flags.to_uppercase().contains("OVERWRITE"));
    let options = Call::create_options(&CreateRequest {
        masked: query.permission("permission")?.unwrap_or(FILE_MODE),
        unmasked: query.permission("unmaskedpermission")?,
        flags: if overwrite { CREATE | OVERWRITE } else { CREATE },
        parents: query.value("createparent")?.unwrap_or(true),
        replication: query.value("replication")?.unwrap_or(defaults.replication.into()),
        block_size: query.value("blocksize")?.unwrap_or(defaults.block_size.get()),
        ..CreateRequest::default()
    })?;
    if !overwrite && call.client().lstat(&target).await.is_ok() {
        return Err(ExceptionClass::FileAlreadyExists.with(format!("{target} already exists")));
    }
    let replication = options.replication.filter(|_| query.get("replication").is_some());
    call.client().create(target, CreateOptions { atomic: true, replication, ..options }).await.map_err(creation_error)
}
