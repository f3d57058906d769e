//! Applies one request to a disk.

use bytes::Bytes;

use crate::disk::Disk;
use crate::protocol::failure::RequestError;
use crate::protocol::reply::Response;
use crate::protocol::request::{Command, RequestHeader};

pub(crate) async fn execute(
    disk: &Disk,
    header: &RequestHeader,
    command: Command,
    payload: Bytes,
) -> Result<Response, RequestError> {
    let RequestHeader { offset, length, .. } = *header;
    let mut response = Response::Done;
    match command {
        Command::Read => response = Response::Data(disk.read(offset, length).await?),
        Command::Write => disk.write(offset, payload).await?,
        Command::Flush => disk.flush().await?,
        Command::Punch => disk.punch(offset, length).await?,
        Command::WriteZeros => disk.write_zeros(offset, length).await?,
        Command::BlockStatus { max_extents } => {
            let mut extents = disk.allocation(offset, length).await?;
            extents.truncate(max_extents);
            response = Response::Extents(extents);
        }
    }
    if header.needs_flush() {
        disk.flush().await?;
    }
    disk.check_lease().await.map(|()| response)
}
