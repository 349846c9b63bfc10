//! Watches the manifests. An edit applies them in full, or changes nothing if they are invalid.

use crate::directory::LocalDirectory;
use crate::documents::{Source, SourceError};
use crate::event::Event;
use crate::objects::ObjectStore;
use std::time::{Duration, Instant, SystemTime};

/// Delay before a changed file is read, so that an editor can finish writing it.
const SETTLE: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct SourceWatcher {
    source: Source,
    is_public: bool,
    seen: Vec<Option<(SystemTime, u64)>>,
    changed: Option<Instant>,
    applied: bool,
}

impl SourceWatcher {
    /// Starts from the files' current state, which must already be applied.
    pub(super) fn new(source: Source, is_public: bool) -> Self {
        let seen = source.fingerprint();
        Self {
            source,
            is_public,
            seen,
            changed: None,
            applied: false,
        }
    }

    /// Returns whether this watcher made the object's last change, and resets the flag.
    pub(super) fn take_applied(&mut self) -> bool {
        std::mem::take(&mut self.applied)
    }

    /// Applies the files if they have changed. Returns `None` if they have not, or else an event to report or
    /// the error.
    pub(super) fn look(&mut self, directory: &LocalDirectory) -> Option<Result<Option<Event>, SourceError>> {
        let now = self.source.fingerprint();
        if now != self.seen {
            self.seen = now;
            self.changed = Some(Instant::now());
            return None;
        }
        self.changed.filter(|changed| changed.elapsed() >= SETTLE)?;
        self.changed = None;
        Some(self.apply(directory))
    }

    fn apply(&mut self, directory: &LocalDirectory) -> Result<Option<Event>, SourceError> {
        let loaded = self.source.load()?;
        if self.is_public {
            crate::exposure::check(&loaded.cluster).map_err(SourceError::Refused)?;
        }
        loaded.check_keys(directory)?;
        let applied = loaded.apply(&ObjectStore::new(directory.objects()), &self.source)?;
        if applied.cluster.changes.is_empty() {
            return Ok(None);
        }
        self.applied = true;
        Ok(Some(Event::Changed {
            file: self.source.files.first().cloned(),
            changes: applied.cluster.changes,
            reverted: applied.cluster.reverted,
        }))
    }
}
