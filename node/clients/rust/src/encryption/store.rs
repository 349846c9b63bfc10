//! Keeps a device's private keys in a file.

use std::fmt;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tim_e2ee::{HostError, RecoveryKey, State};

use crate::file_lock::FileLock;

/// A key file that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("key file {}: {source}", path.display())]
pub struct StoreError {
    path: PathBuf,
    source: io::Error,
}

/// The state of one device: its ID and private keys.
pub struct DeviceStore {
    state: State,
    storage: Option<Storage>,
    is_shared: bool,
    /// An address's saved outbox, and where to save it.
    pub(super) outbox: Option<(Vec<u8>, Storage)>,
}

impl fmt::Debug for DeviceStore {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = formatter.debug_struct("DeviceStore");
        fields.field("storage", &self.storage).finish_non_exhaustive()
    }
}

impl DeviceStore {
    /// Opens the file of a device, or prepares a new device if there is none. On Unix only its owner can read
    /// the file. An address's [waiting writes](super::Encryption::waiting_writes) are kept beside it, with
    /// the suffix `.outbox`.
    ///
    /// # Errors
    /// The file is unreadable or damaged. It is left as it is.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        Self::load(path).map_err(|source| StoreError {
            path: path.to_owned(),
            source,
        })
    }

    fn load(path: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory(path))?;
        let lock = FileLock::try_new(private_file(&path.with_added_extension("lock"))?)?;
        let is_shared = lock.is_none();
        let state = match fs::read(path) {
            Ok(bytes) => State::parse(&bytes).map_err(io::Error::other)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => new_state(),
            Err(error) => return Err(error),
        };
        let file = lock.map(|lock| StateFile {
            path: path.to_owned(),
            lock: lock.into(),
        });
        Ok(Self {
            state,
            storage: file.map(|file| Storage::File(Arc::new(file))),
            is_shared,
            outbox: (!is_shared).then(|| outbox_file(path)).transpose()?,
        })
    }

    /// A new device whose keys end with the process.
    #[must_use]
    pub fn in_memory() -> Self {
        Self {
            state: new_state(),
            storage: None,
            is_shared: false,
            outbox: None,
        }
    }

    /// A device whose state the application keeps, for example in its database. `save` may block, and must
    /// replace the stored [`State::to_bytes`] durably before it returns. Store a new state before the first
    /// login.
    #[must_use]
    pub fn with_storage(
        state: State,
        save: impl Fn(&[u8]) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self {
            state,
            storage: Some(Storage::Application(Arc::new(save))),
            is_shared: false,
            outbox: None,
        }
    }

    /// Keeps an address's [waiting writes](super::Encryption::waiting_writes) between runs, for a store
    /// [with the application's storage](Self::with_storage). `save` works as it does there, and `saved` is
    /// what it has stored last, at first nothing.
    #[must_use]
    pub fn with_outbox(
        self,
        saved: Vec<u8>,
        save: impl Fn(&[u8]) -> io::Result<()> + Send + Sync + 'static,
    ) -> Self {
        Self {
            outbox: Some((saved, Storage::Application(Arc::new(save)))),
            ..self
        }
    }

    /// The ID that the device logs in with.
    #[must_use]
    pub fn device_id(&self) -> &str {
        self.state.device_id()
    }

    /// The keys and contacts, as the source of a [forced move](crate::network::Join::source).
    #[must_use]
    pub const fn state(&self) -> &State {
        &self.state
    }

    /// Adds the keys and contacts of an address's exported identity. The device saves them on its next
    /// `sync`.
    ///
    /// # Errors
    /// The export is damaged, or is not of the address of `key`.
    pub fn restore(&mut self, key: &RecoveryKey, exported: &str) -> Result<(), tim_e2ee::Error> {
        self.state.restore(key, exported)
    }

    /// Whether another process has the file open. This one can then send and read, but it saves nothing and
    /// logs in without the device ID, so it must not create an identity or add the device.
    #[must_use]
    pub const fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// Saves a new device, so that a failed setup does not register another ID with each attempt.
    pub(super) async fn keep_device_id(&self) -> Result<(), StoreError> {
        match &self.storage {
            Some(Storage::File(file)) if !file.path.exists() => file.save(self.state.to_bytes()).await,
            _ => Ok(()),
        }
    }

    pub(super) fn into_parts(self) -> (State, Option<Storage>) {
        (self.state, self.storage)
    }
}

fn new_state() -> State {
    State::new(&format!("{:032x}", rand::random::<u128>()))
}

/// The file exists only while writes are waiting.
fn outbox_file(device: &Path) -> io::Result<(Vec<u8>, Storage)> {
    let path = device.with_added_extension("outbox");
    let saved = match fs::read(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        read => read?,
    };
    let writing = std::sync::Mutex::new(());
    let save = move |bytes: &[u8]| {
        let _writing = writing.lock();
        if bytes.is_empty() {
            fs::remove_file(&path)
        } else {
            replace(&path, bytes)
        }
    };
    Ok((saved, Storage::Application(Arc::new(save))))
}

type Save = dyn Fn(&[u8]) -> io::Result<()> + Send + Sync;

/// The place where a device saves its state.
pub(crate) enum Storage {
    File(Arc<StateFile>),
    Application(Arc<Save>),
}

impl fmt::Debug for Storage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(file) => file.fmt(formatter),
            Self::Application(_) => formatter.write_str("Application"),
        }
    }
}

impl Storage {
    pub(crate) async fn save(&self, state: Vec<u8>) -> Result<(), HostError> {
        match self {
            Self::File(file) => Ok(file.save(state).await?),
            Self::Application(save) => {
                let save = Arc::clone(save);
                Ok(tokio::task::spawn_blocking(move || save(&state)).await??)
            }
        }
    }
}

#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    /// The file lock excludes other processes, and the mutex excludes a write whose caller was cancelled.
    lock: std::sync::Mutex<FileLock>,
}

impl StateFile {
    async fn save(self: &Arc<Self>, state: Vec<u8>) -> Result<(), StoreError> {
        let file = Arc::clone(self);
        let written = tokio::task::spawn_blocking(move || file.replace(&state)).await;
        let written = written.unwrap_or_else(|error| Err(error.into()));
        written.map_err(|source| StoreError {
            path: self.path.clone(),
            source,
        })
    }

    fn replace(&self, state: &[u8]) -> io::Result<()> {
        let _writing = self.lock.lock();
        replace(&self.path, state)
    }
}

/// The temporary file has a fixed name, so the next write replaces one that a kill has left. With the random
/// names of `atomic-write-file`, old keys would stay on the disk.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension("new");
    let mut file = private_file(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&temporary, path)?;
    if cfg!(unix) {
        File::open(directory(path))?.sync_all()?;
    }
    Ok(())
}

fn directory(path: &Path) -> &Path {
    let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn private_file(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true).truncate(true).open(path)
}
