//! The connection to a cluster, and the operations on paths.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{AppendOptions, AttrChange, Attributes, Client, FeedRetention, InodeStatus, Kind};
use client_config::{ClientSettings, ConfigError};
use nonpoison::Mutex;
use pyo3::buffer::PyBuffer;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use tokio::sync::OnceCell;
use types::{ByteSize, Code, Path};

use crate::copy::copy_file;
use crate::destination::{self, FILE_MODE, WriteDestination};
use crate::error::OperationError;
use crate::feeds::{EventPageInfo, FeedInfo, parse_start};
use crate::operation::Operation;
use crate::process::{self, ProcessLocal};
use crate::reader::{self, Reader, SliceBounds};
use crate::rename::rename;
use crate::values::{FileInfo, PathArgument, SnapshotInfo, duration, name_to_text};
use crate::writer::Writer;

const MAX_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 3600);

type LazyClient = Arc<OnceCell<Client>>;

/// A client that connects on first use, once in each process.
#[derive(Debug)]
#[pyclass(frozen, module = "ashlar._native")]
pub(crate) struct Connection {
    settings: Arc<ClientSettings>,
    /// The client of this process. The lock is taken only with the GIL held, so never during a fork.
    client: Mutex<Option<ProcessLocal<LazyClient>>>,
}

impl Connection {
    fn operation<T, F>(&self, py: Python<'_>, call: impl FnOnce(Client) -> F + Send + 'static) -> PyResult<Operation>
    where
        F: Future<Output = Result<T, OperationError>> + Send,
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        let cell = self.process_client(py)?;
        let settings = self.settings.clone();
        Ok(Operation::new(async move { call(cell.get_or_try_init(|| settings.connect()).await?.clone()).await }))
    }

    /// Returns an operation whose result is `None`.
    fn change<T, F>(&self, py: Python<'_>, call: impl FnOnce(Client) -> F + Send + 'static) -> PyResult<Operation>
    where
        F: Future<Output = Result<T, client::Error>> + Send,
    {
        self.operation(py, |client| async move { Ok(call(client).await.map(|_| None::<()>)?) })
    }

    fn process_client(&self, py: Python<'_>) -> PyResult<LazyClient> {
        let mut client = self.client.lock();
        if let Some(Ok(cell)) = client.as_ref().map(ProcessLocal::get) {
            return Ok(cell.clone());
        }
        let cell = LazyClient::default();
        *client = Some(ProcessLocal::new(process::runtime(py)?, cell.clone()));
        Ok(cell)
    }
}

/// Describes a directory entry. A symbolic link to a file has the attributes of that file.
async fn describe_entry(client: &Client, path: &Path, entry: InodeStatus) -> Result<FileInfo, client::Error> {
    if entry.attributes.kind != Kind::Symlink {
        return Ok(entry.into());
    }
    match client.status(path).await {
        Ok(target) if target.attributes.kind == Kind::File => Ok(FileInfo::from(target).via_symlink()),
        Err(error) if error.code() == Code::TimedOut => Err(error),
        _ => Ok(entry.into()),
    }
}

/// Changes the attributes of a file or, as chmod(2) and utime(2) do, of the target of a symbolic link.
async fn change_target(client: Client, path: Path, change: AttrChange) -> Result<Attributes, client::Error> {
    let target = client.stat(&path).await?;
    client.set_attr(target.inode, change).await.map_err(|error| error.about(&path))
}

#[pymethods]
impl Connection {
    #[new]
    fn new(cluster: Option<String>, config: Option<PathBuf>, timeout: Option<f64>) -> PyResult<Self> {
        let mut settings = client_config::load(cluster, config).map_err(|error| match error {
            ConfigError::NoCluster => PyValueError::new_err(format!(
                "{error}; set ASHLAR_CONFIG or ASHLAR_CLUSTER, or pass `config` or `cluster`"
            )),
            error => PyValueError::new_err(error.to_string()),
        })?;
        if let Some(seconds) = timeout {
            let valid = Duration::try_from_secs_f64(seconds)
                .ok()
                .filter(|timeout| !timeout.is_zero() && *timeout <= MAX_TIMEOUT);
            let invalid = || {
                PyValueError::new_err(format!("timeout: {seconds} is not a number of seconds above 0 and up to a year"))
            };
            settings.config.op_timeout = valid.ok_or_else(invalid)?;
        }
        Ok(Self { settings: Arc::new(settings), client: Mutex::new(None) })
    }

    /// Returns the configured addresses of the namenodes.
    fn addresses(&self) -> Vec<String> {
        self.settings.config.namenodes.clone()
    }

    /// Ends the session of this process. A later operation starts a new one.
    fn close(&self) -> Operation {
        let local = self.client.lock().take();
        let client = local.and_then(|local| local.get().ok()?.get().cloned());
        Operation::new(async move {
            if let Some(client) = client {
                client.close().await?;
            }
            Ok(None::<()>)
        })
    }

    fn stat(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        self.operation(py, |client| async move { Ok(FileInfo::from(client.status(path.0).await?)) })
    }

    /// Returns the attributes of a path as a directory listing reports them.
    fn entry(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        self.operation(py, |client| async move {
            let entry = client.link_status(&path.0).await?;
            Ok(describe_entry(&client, &path.0, entry).await?)
        })
    }

    fn entries(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        self.operation(py, |client| async move {
            let mut entries = Vec::new();
            let mut after = Vec::new();
            loop {
                let (page, more) = client.status_page(&path.0, &after).await?;
                after = page.last().map_or(after, |(name, _)| name.as_bytes().to_vec());
                for (name, entry) in page {
                    let info = if entry.attributes.kind == Kind::Symlink
                        && let Ok(link) = path.0.join(name.clone())
                    {
                        describe_entry(&client, &link, entry).await?
                    } else {
                        FileInfo::from(entry)
                    };
                    entries.push((name_to_text(&name), info));
                }
                if !more {
                    return Ok(entries);
                }
            }
        })
    }

    fn mkdir(&self, py: Python<'_>, path: PathArgument, parents: bool, mode: u32) -> PyResult<Operation> {
        self.change(py, move |client| async move { destination::make_directory(&client, path.0, parents, mode).await })
    }

    fn delete(&self, py: Python<'_>, path: PathArgument, recursive: bool) -> PyResult<Operation> {
        self.change(py, move |client| async move { client.delete(path.0, recursive).await })
    }

    fn remove_directory(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        self.change(py, |client| async move { client.remove_directory(path.0).await })
    }

    fn rename(&self, py: Python<'_>, source: PathArgument, target: PathArgument) -> PyResult<Operation> {
        self.operation(py, |client| async move { rename(&client, source.0, target.0).await.map(|()| None::<()>) })
    }

    fn copy(&self, py: Python<'_>, source: PathArgument, target: PathArgument) -> PyResult<Operation> {
        self.operation(py, |client| async move { copy_file(client, source.0, target.0).await.map(|()| None::<()>) })
    }

    fn touch(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        let change = AttrChange { touch: true, ..AttrChange::default() };
        self.change(py, move |client| change_target(client, path.0, change))
    }

    fn chmod(&self, py: Python<'_>, path: PathArgument, mode: u32) -> PyResult<Operation> {
        let change = AttrChange { mode: Some(mode), ..AttrChange::default() };
        self.change(py, move |client| change_target(client, path.0, change))
    }

    fn put(&self, py: Python<'_>, path: PathArgument, data: PyBuffer<u8>, overwrite: bool) -> PyResult<Operation> {
        let data = Bytes::from(data.to_vec(py)?);
        self.operation(py, move |client| async move {
            // A failed attempt to store an inline file costs only one request.
            if data.len() as u64 <= client.defaults().inline_max.get() {
                let optimistic = WriteDestination::assume_absent(client.clone(), path.0.clone(), FILE_MODE).await?;
                match client.put(&optimistic.path, data.clone(), optimistic.options).await {
                    Err(error) if error.code() == Code::Exists => {}
                    stored => return Ok(stored.map(|_| None::<()>)?),
                }
            }
            let destination = WriteDestination::new(client.clone(), path.0, overwrite, FILE_MODE).await?;
            let file = client.put(&destination.path, data, destination.options.clone()).await?;
            destination.finish(&file).await?;
            Ok(None::<()>)
        })
    }

    fn read_ranges(&self, py: Python<'_>, path: PathArgument, ranges: Vec<SliceBounds>) -> PyResult<Operation> {
        self.operation(
            py,
            |client| async move { reader::read_ranges(&client.open_pinned(path.0).await?, ranges).await },
        )
    }

    fn open(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        let runtime = process::runtime(py)?;
        self.operation(py, move |client| async move { Ok(Reader::new(runtime, client.open_pinned(path.0).await?)) })
    }

    fn create(&self, py: Python<'_>, path: PathArgument, overwrite: bool) -> PyResult<Operation> {
        let runtime = process::runtime(py)?;
        self.operation(py, move |client| async move {
            let destination = WriteDestination::new(client, path.0, overwrite, FILE_MODE).await?;
            let file = destination.open().await?;
            Ok(Writer::new(runtime, file, Some(destination)))
        })
    }

    /// Opens a file for appending, and creates it if it is missing.
    fn append(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        let runtime = process::runtime(py)?;
        self.operation(py, move |client| async move {
            let file = match client.append(&path.0, AppendOptions::default()).await {
                Err(error) if error.code() == Code::NotFound => {
                    let (path, _) = destination::follow_link(&client, path.0).await?;
                    let mut destination = WriteDestination::new(client.clone(), path, false, FILE_MODE).await?;
                    destination.options.atomic = false;
                    client.create(destination.path, destination.options).await?
                }
                appended => appended?,
            };
            Ok(Writer::new(runtime, file, None))
        })
    }

    fn create_snapshot(&self, py: Python<'_>, path: PathArgument, name: String) -> PyResult<Operation> {
        self.change(py, |client| async move { client.create_snapshot(path.0, &name).await })
    }

    fn delete_snapshot(&self, py: Python<'_>, path: PathArgument, name: String) -> PyResult<Operation> {
        self.change(py, |client| async move { client.delete_snapshot(path.0, &name).await })
    }

    fn snapshots(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        self.operation(py, |client| async move {
            let snapshots = client.snapshots(path.0).await?.map(|directory| directory.snapshots).unwrap_or_default();
            Ok(snapshots.into_iter().map(SnapshotInfo::from).collect::<Vec<_>>())
        })
    }

    fn enable_feed(
        &self,
        py: Python<'_>,
        path: PathArgument,
        max_age: Option<f64>,
        max_size: Option<u64>,
    ) -> PyResult<Operation> {
        let max_age = max_age.map(|seconds| duration("max_age", seconds)).transpose()?;
        let retention = FeedRetention { max_age, max_bytes: max_size.map(ByteSize::new) };
        self.change(py, move |client| async move { client.enable_feed(path.0, retention).await })
    }

    fn disable_feed(&self, py: Python<'_>, path: PathArgument) -> PyResult<Operation> {
        self.change(py, |client| async move { client.disable_feed(path.0).await })
    }

    fn feeds(&self, py: Python<'_>) -> PyResult<Operation> {
        self.operation(py, |client| async move {
            Ok(client.feeds().await?.into_iter().map(FeedInfo::from).collect::<Vec<_>>())
        })
    }

    fn read_events(
        &self,
        py: Python<'_>,
        path: PathArgument,
        cursor: Option<String>,
        snapshot: Option<String>,
        oldest: bool,
        wait: f64,
    ) -> PyResult<Operation> {
        let start = parse_start(cursor, snapshot, oldest)?;
        let wait = duration("wait", wait)?;
        self.operation(py, move |client| async move {
            Ok(EventPageInfo::new(&path.0, client.read_events(&path.0, start, wait).await?))
        })
    }
}
