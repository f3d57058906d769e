//! Reports kept and lost writes to the namenodes, where `admin doctor` finds them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tracing::debug;
use types::{ByteSize, count};

use crate::error::Cause;
use crate::file::FileContext;

const INTERVAL: Duration = Duration::from_secs(2);

/// Reports under the name `reporter` for as long as the engine exists.
pub(crate) async fn run(context: Weak<FileContext>, reporter: Arc<str>) {
    let mut was_keeping = false;
    loop {
        tokio::time::sleep(INTERVAL).await;
        // The engine may end while a request waits for the cluster.
        let Some((client, losses, kept)) =
            context.upgrade().map(|context| (context.client.clone(), context.losses.clone(), describe_kept(&context)))
        else {
            return;
        };
        losses.publish(&client, &reporter).await;
        if (was_keeping || kept.is_some())
            && let Err(error) = client.admin().report_kept_writes(&reporter, kept.as_deref()).await
        {
            debug!(%error, "cannot report kept writes");
        }
        was_keeping = kept.is_some();
    }
}

/// Describes the data of all blocked files, with the cause of one of them.
fn describe_kept(context: &FileContext) -> Option<String> {
    let refusals: Vec<_> = context.dirty_files().iter().filter_map(|file| file.refusal()).collect();
    let cause = Cause::Blocked(*refusals.first()?);
    let files = count(refusals.len() as u64, "file", "files");
    Some(format!("{} written to {files} in memory: {cause}", ByteSize::new(context.memory.pinned()).human()))
}
