//! Writes backups of format 1, which nodes only read.

use crate::{Site, place};
use std::collections::VecDeque;
use std::path::Path;
use tim_backup::Manifest;
use tim_backup_format::segment::{PLAIN_BYTES, Sequence};
use tim_backup_format::{Cell, Cipher, Record};
use tim_core::id::MessageKey;
use tim_store::attachment::object_name;
use tim_store::{Store, backup};

const CHUNK_BYTES: u64 = 1 << 20;

/// Backs up a site that [`Site::fill`] has filled. Like the oldest ones, the manifest records no loss.
pub(crate) async fn back_up(site: &Site, store: &Store, directory: &Path) -> Manifest {
    let described = site.back_up(store, &place(directory)).await.unwrap();
    std::fs::remove_dir_all(directory).unwrap();

    let mut segments = vec![Vec::new()];
    for record in [files(site), rows(store).await].concat() {
        if segments.last().unwrap().len() >= PLAIN_BYTES {
            segments.push(Vec::new());
        }
        record.encode(segments.last_mut().unwrap()).unwrap();
    }

    let cipher = Cipher::new(&backup::key(store, 1, &described.id).unwrap()).unwrap();
    let segment_directory = directory.join(format!("segments-{}", described.id));
    std::fs::create_dir_all(&segment_directory).unwrap();
    let mut sequence = Sequence::default();
    for (index, plain) in (0..).zip(segments) {
        let segment = cipher.encrypt("", index, plain).unwrap();
        sequence.push(&segment);
        std::fs::write(segment_directory.join(format!("{index:08}")), segment).unwrap();
    }
    let manifest = Manifest {
        format: 1,
        loss: None,
        segments: sequence.count,
        bytes: sequence.bytes,
        digest: sequence.digest(),
        written_bytes: None,
        index: None,
        ..described
    };
    std::fs::write(
        directory.join("manifest.jsonl"),
        manifest.encode(&cipher).unwrap(),
    )
    .unwrap();
    manifest
}

fn files(site: &Site) -> Vec<Record> {
    let mut records = Vec::new();
    for index in 0..=u8::MAX {
        let id = [index; 16];
        let path = site
            .cluster
            .attachments
            .directory
            .join(object_name(MessageKey(id)));
        if !path.exists() {
            continue;
        }
        let content = std::fs::read(path).unwrap();
        let size = content.len() as u64;
        records.push(Record::File { id, size });
        for part in content.chunks(PLAIN_BYTES) {
            records.push(Record::Content(part.to_vec().into()));
        }
    }
    records
}

async fn rows(store: &Store) -> Vec<Record> {
    let (mut snapshot, _) = backup::snapshot(store).await.unwrap();
    let mut records = Vec::new();
    for view in &mut snapshot.views {
        let mut chunks = VecDeque::from(view.chunks(CHUNK_BYTES).await.unwrap());
        while let Some(chunk) = chunks.pop_front() {
            let mut listing = view.list(&chunk, CHUNK_BYTES).await.unwrap();
            if let Some(next) = listing.next.take() {
                chunks.push_front((chunk.0, next));
            }
            let mut wanted = Vec::from_iter(0..listing.stamps.len());
            while !wanted.is_empty() {
                let batch = view.take(&mut listing, &wanted).await.unwrap();
                wanted.drain(..batch.rows.len());
                let rows = batch
                    .rows
                    .into_iter()
                    .map(|row| row.into_iter().map(cell).collect());
                records.push(Record::Rows {
                    table: batch.table,
                    rows: rows.collect(),
                });
            }
        }
    }
    snapshot.close().await;
    records
}

fn cell(cell: backup::Cell) -> Cell {
    match cell {
        backup::Cell::Nothing => Cell::Null,
        backup::Cell::Number(number) => Cell::Number(number),
        backup::Cell::Bytes(bytes) => Cell::Bytes(bytes.into()),
    }
}
