//! The files of the withdrawal log on the node's volume. Reading and writing them blocks.

use super::shares::Shares;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use tim_backup::LogObject;
use tim_core::withdrawal::{Coverage, Mark, SegmentId, StreamId};
use tim_node_runtime::random;
use tim_store::Store;
use tim_store::withdrawals::{self, Frame, Item};

/// A segment takes no record beyond this size or age.
const SEGMENT_BYTES: u64 = 256 << 10;
const SEGMENT_MS: i64 = 86_400_000;
/// The file with the ID of the volume's stream.
const STREAM: &str = "stream";

/// The frames of a segment from an offset on.
#[derive(Debug, Clone)]
pub(crate) struct Piece {
    pub(crate) id: SegmentId,
    pub(crate) offset: u64,
    pub(crate) frames: Vec<u8>,
}

impl Piece {
    fn end(&self) -> u64 {
        self.offset + self.frames.len() as u64
    }
}

pub(crate) struct Segments {
    store: Store,
    directory: PathBuf,
    pub(crate) stream: StreamId,
    pub(crate) coverage: Coverage,
    pub(crate) shares: Shares,
    /// The oldest generation of the storage key in each segment.
    generations: BTreeMap<SegmentId, u32>,
    /// The segment that this process appends to.
    current: Option<SegmentId>,
    /// Whether a write has failed, and no record says so yet.
    has_missed: bool,
    /// The time of the current call. The node's clock can be replaced for its own thread only.
    pub(crate) now_ms: i64,
}

/// Returns the segments in a directory.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<SegmentId>> {
    let mut ids = Vec::new();
    for entry in fs::read_dir(directory)? {
        ids.extend(entry?.file_name().to_str().and_then(SegmentId::parse));
    }
    Ok(ids)
}

/// Replaces a file in one step.
pub(crate) fn replace(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = directory.join(format!("{name}.new"));
    let mut file = File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(temporary, directory.join(name))?;
    File::open(directory)?.sync_all()
}

impl Segments {
    /// Reads all segments, and begins a new one.
    pub(crate) fn open(store: Store, directory: PathBuf, now_ms: i64) -> io::Result<Self> {
        fs::create_dir_all(&directory)?;
        let saved = fs::read_to_string(directory.join(STREAM)).ok();
        let stream = match saved.and_then(|text| text.parse().ok()) {
            Some(stream) => stream,
            None => {
                let stream = random::number();
                replace(&directory, STREAM, stream.to_string().as_bytes())?;
                stream
            }
        };
        let mut segments = Self {
            store,
            directory,
            stream: StreamId(stream),
            coverage: Coverage::default(),
            shares: Shares::default(),
            generations: BTreeMap::new(),
            current: None,
            has_missed: false,
            now_ms,
        };
        for id in list(&segments.directory)? {
            let frames = segments.frames(id)?;
            segments.index(id, &frames);
        }
        // A full volume must not stop the node. The upkeep tries again, and reports it.
        _ = segments.append(Vec::new());
        Ok(segments)
    }

    fn path(&self, id: SegmentId) -> PathBuf {
        self.directory.join(id.name())
    }

    pub(crate) fn frames(&self, id: SegmentId) -> io::Result<Vec<Frame>> {
        Ok(withdrawals::decode(
            &self.store,
            (id, 0),
            &fs::read(self.path(id))?,
        ))
    }

    fn index(&mut self, id: SegmentId, frames: &[Frame]) {
        for frame in frames {
            let mark = match frame.item {
                Item::Mark(mark) => Some(mark),
                Item::Withdrawal(_) | Item::Excess(_) => None,
            };
            let bytes = frame.end.saturating_sub(self.coverage.length(id));
            self.shares.add(id, frame.at_ms, &frame.item, bytes);
            self.coverage.add(id, frame.end, frame.at_ms, mark);
            let oldest = self.generations.entry(id).or_insert(frame.generation);
            *oldest = frame.generation.min(*oldest);
        }
    }

    /// Returns the state of each segment.
    pub(crate) fn objects(&self) -> Vec<LogObject> {
        let object = |(id, generation): (&SegmentId, &u32)| LogObject {
            id: *id,
            length: self.coverage.length(*id),
            generation: *generation,
        };
        self.generations.iter().map(object).collect()
    }

    /// Returns a segment's frames from an offset on.
    pub(crate) fn read(&self, id: SegmentId, offset: u64) -> io::Result<Piece> {
        let mut frames = vec![0; self.coverage.length(id).saturating_sub(offset) as usize];
        File::open(self.path(id))?.read_exact_at(&mut frames, offset)?;
        Ok(Piece { id, offset, frames })
    }

    /// Stores the valid frames that continue a segment. Returns false if earlier ones are missing.
    pub(crate) fn add(&mut self, piece: &Piece) -> io::Result<bool> {
        let id = piece.id;
        if self.coverage.is_trimmed(id) {
            return Ok(true);
        }
        let length = self.coverage.length(id);
        let Some(known) = length.checked_sub(piece.offset) else {
            return Ok(false);
        };
        let bytes = piece.frames.get(known as usize..).unwrap_or_default();
        let frames = withdrawals::decode(&self.store, (id, length), bytes);
        let Some(last) = frames.last() else {
            return Ok(true);
        };
        let file = File::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.path(id))?;
        file.write_all_at(&bytes[..(last.end - length) as usize], length)?;
        file.set_len(last.end)?;
        file.sync_data()?;
        if length == 0 {
            File::open(&self.directory)?.sync_all()?;
        }
        self.index(id, &frames);
        for id in self.coverage.remove_trimmed() {
            self.generations.remove(&id);
            self.shares.remove(id);
            fs::remove_file(self.path(id))?;
        }
        Ok(true)
    }

    /// Returns whether the log must say that this node is running, or has missed a record.
    pub(crate) fn needs_mark(&self) -> bool {
        self.has_missed || self.current.is_none_or(|id| self.coverage.has_ended(id))
    }

    /// Appends records to this node's stream, and returns the new frames.
    pub(crate) fn append(&mut self, mut items: Vec<Item>) -> io::Result<Vec<Piece>> {
        let has_withdrawals = items.iter().any(|item| matches!(item, Item::Withdrawal(_)));
        // A trimming may delete the current segment.
        if items
            .iter()
            .any(|item| matches!(item, Item::Mark(Mark::Trimmed { .. })))
        {
            self.current = None;
        }
        items.extend(self.has_missed.then_some(Item::Mark(Mark::Missed)));
        let written = self.write(&items);
        self.has_missed = written.is_err() && (self.has_missed || has_withdrawals);
        written
    }

    fn write(&mut self, mut items: &[Item]) -> io::Result<Vec<Piece>> {
        let now_ms = self.now_ms;
        let mut pieces = Vec::new();
        let mut noted = BTreeSet::new();
        loop {
            let mut piece = self.next_piece(now_ms)?;
            while piece.end() < SEGMENT_BYTES
                && let Some((item, rest)) = items.split_first()
            {
                let replacement = self.shares.replacement(item, now_ms, &mut noted);
                for item in replacement.as_deref().unwrap_or(std::slice::from_ref(item)) {
                    self.encode(&mut piece, now_ms, item)?;
                }
                items = rest;
            }
            self.add(&piece)?;
            self.current = Some(piece.id);
            pieces.push(piece);
            if items.is_empty() {
                return Ok(pieces);
            }
        }
    }

    /// Returns the end of the current segment, or the beginning of a new one.
    fn next_piece(&self, now_ms: i64) -> io::Result<Piece> {
        let coverage = &self.coverage;
        let current = self.current.filter(|id| {
            coverage.length(*id) < SEGMENT_BYTES
                && now_ms - id.start_ms < SEGMENT_MS
                && !coverage.is_trimmed(*id)
                && !coverage.has_ended(*id)
        });
        let previous = coverage.latest(self.stream);
        let earliest_ms = previous.map_or(i64::MIN, |id| id.start_ms + 1);
        let id = current.unwrap_or(SegmentId {
            start_ms: now_ms.max(earliest_ms).max(coverage.kept_from_ms()),
            stream: self.stream,
        });
        let mut piece = Piece {
            id,
            offset: coverage.length(id),
            frames: Vec::new(),
        };
        if current.is_none() {
            let begin = Mark::Begin(previous.map(|id| (id, coverage.length(id))));
            self.encode(&mut piece, now_ms, &Item::Mark(begin))?;
        }
        Ok(piece)
    }

    fn encode(&self, piece: &mut Piece, now_ms: i64, item: &Item) -> io::Result<()> {
        let frame = withdrawals::encode(&self.store, (piece.id, piece.end()), now_ms, item);
        piece
            .frames
            .extend(frame.ok_or_else(|| io::Error::other("the active storage key is not loaded"))?);
        Ok(())
    }

    /// Records that this node's stream is complete, and returns all of its last segment.
    pub(crate) fn end(&mut self) -> io::Result<Vec<Piece>> {
        self.append(Vec::new())?;
        let now_ms = self.now_ms;
        let mut piece = self.next_piece(now_ms)?;
        let end = Mark::End {
            segment: piece.id,
            length: piece.end(),
            is_whole: true,
        };
        self.encode(&mut piece, now_ms, &Item::Mark(end))?;
        self.add(&piece)?;
        Ok(vec![self.read(piece.id, 0)?])
    }

    /// Returns whether [`Self::reencrypt`] has work to do.
    pub(crate) fn has_older_key(&self) -> bool {
        let active = withdrawals::key_generation(&self.store);
        self.generations.values().any(|oldest| *oldest < active)
    }

    /// Encrypts the segments that have an older storage key with the active one.
    pub(crate) fn reencrypt(&mut self) -> io::Result<()> {
        let active = withdrawals::key_generation(&self.store);
        for object in self
            .objects()
            .into_iter()
            .filter(|object| object.generation < active)
        {
            let bytes = self.read(object.id, 0)?.frames;
            let again = withdrawals::reencrypt(&self.store, object.id, &bytes);
            // A segment that was damaged since the start keeps its intact frames.
            if let Some(again) = again.filter(|again| again.len() == bytes.len()) {
                replace(&self.directory, &object.id.name(), &again)?;
            }
            self.generations.insert(object.id, active);
        }
        Ok(())
    }
}
