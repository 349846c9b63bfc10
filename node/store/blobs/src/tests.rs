use super::*;
use crate::cipher::{CHUNK_BYTES, TAG_BYTES};
use futures::TryStreamExt as _;
use std::ops::Range;
use tempfile::TempDir;

fn open() -> (Blobs, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let config = tim_config::Attachments {
        directory: directory.path().to_owned(),
        ..Default::default()
    };
    (Blobs::open(&config).unwrap(), directory)
}

fn content(size: u64) -> Vec<u8> {
    (0..size).map(|offset| (offset % 251) as u8).collect()
}

fn files(directory: &TempDir) -> usize {
    std::fs::read_dir(directory).unwrap().count()
}

async fn write(blobs: &Blobs, content: &[u8]) -> FileKey {
    let mut writer = blobs.create("file", content.len() as u64).await.unwrap();
    for piece in content.chunks(50_001) {
        writer.write(piece).await.unwrap();
    }
    writer.finish().await.unwrap()
}

async fn read(blobs: &Blobs, key: &FileKey, size: u64, range: Range<u64>) -> Result<Vec<u8>, Error> {
    let pieces: Vec<_> = blobs.read("file", key, size, range).await?.try_collect().await?;
    Ok(pieces.concat())
}

#[tokio::test]
async fn ranges_at_chunk_and_part_boundaries_round_trip() {
    let (blobs, _directory) = open();
    for size in [
        0,
        1,
        CHUNK_BYTES,
        4 * CHUNK_BYTES,
        4 * CHUNK_BYTES + 1,
        8 * CHUNK_BYTES,
    ] {
        let content = content(size);
        let key = write(&blobs, &content).await;
        let offsets = [
            0,
            1,
            CHUNK_BYTES - 1,
            CHUNK_BYTES,
            CHUNK_BYTES + 1,
            size.saturating_sub(1),
            size,
        ];
        for (start, end) in offsets
            .into_iter()
            .flat_map(|start| offsets.map(|end| (start, end)))
        {
            if let Some(expected) = content.get(start as usize..end as usize) {
                let found = read(&blobs, &key, size, start..end).await.unwrap();
                assert!(found == expected, "{start}..{end} of {size}");
            }
        }
    }
}

#[tokio::test]
async fn modified_reordered_and_truncated_files_are_detected() {
    let (blobs, directory) = open();
    let size = 3 * CHUNK_BYTES;
    let path = directory.path().join("file");
    let content = content(size);
    let other_key = write(&blobs, &content).await;
    let key = write(&blobs, &content).await;
    let stored = std::fs::read(&path).unwrap();
    assert!(!stored.windows(16).any(|window| window == &content[..16]));
    assert!(matches!(
        read(&blobs, &other_key, size, 0..1).await,
        Err(Error::Damaged)
    ));
    assert!(matches!(
        read(&blobs, &key, 2 * CHUNK_BYTES, 0..1).await,
        Err(Error::Damaged)
    ));

    let chunks: Vec<&[u8]> = stored.chunks(CHUNK_BYTES as usize + TAG_BYTES).collect();
    let mut modified = stored.clone();
    modified[70_000] ^= 1;
    for damaged in [
        modified,
        [chunks[1], chunks[0], chunks[2]].concat(),
        chunks[..2].concat(),
        stored[..stored.len() - 1].to_vec(),
    ] {
        std::fs::write(&path, damaged).unwrap();
        assert!(matches!(
            read(&blobs, &key, size, 0..size).await,
            Err(Error::Damaged)
        ));
    }
}

#[tokio::test]
async fn content_of_the_wrong_length_leaves_no_file() {
    let (blobs, directory) = open();
    for size in [10, 4 * CHUNK_BYTES, 8 * CHUNK_BYTES] {
        let mut writer = blobs.create("file", size).await.unwrap();
        writer.write(&content(size - 1)).await.unwrap();
        assert!(matches!(writer.finish().await, Err(Error::TooShort)));
        assert!(matches!(writer.write(b"ab").await, Err(Error::TooLong)));
        writer.abort().await;
        assert_eq!(files(&directory), 0);
    }
}

#[tokio::test]
async fn delete_removes_the_staged_file_of_a_crashed_writer() {
    let (blobs, directory) = open();
    let mut writer = blobs.create("file", 8 * CHUNK_BYTES).await.unwrap();
    writer.write(&content(5 * CHUNK_BYTES)).await.unwrap();
    std::mem::forget(writer);
    assert_eq!(files(&directory), 1);
    for _ in 0..2 {
        blobs.delete("file", None).await.unwrap();
        assert_eq!(files(&directory), 0);
    }
}

#[tokio::test]
async fn overlapping_assemblies_write_the_same_file_and_other_parts_get_another_key() {
    let (blobs, directory) = open();
    let size = (1 << 20) + 5;
    let part = 1 << 20;
    let content = content(size);
    let staging = blobs.staging("file", &[7; 32], size);
    for (id, bytes) in [
        (1, &content[..part]),
        (2, &content[part..]),
        (3, &content[part..]),
    ] {
        staging.write(id, bytes).await.unwrap();
    }
    let stored = |name: &str| std::fs::read(directory.path().join(name)).unwrap();
    assert_ne!(stored("file.0000000000000002"), stored("file.0000000000000003"));
    assert_ne!(staging.file_key(&[1, 2]), staging.file_key(&[1, 3]));

    let ids = [1, 2];
    let mut writers = Vec::new();
    let mut results = Vec::new();
    for _ in 0..3 {
        writers.push(staging.begin(&ids).await.unwrap());
    }
    let crashed = writers.pop().unwrap();
    let remains = [crashed.multipart_id().unwrap().to_owned()];
    std::mem::forget(crashed);
    assert!(!staging.is_assembled(&ids).await.unwrap());
    for writer in &mut writers {
        staging.assemble(&ids, writer).await.unwrap();
        results.push(stored("file"));
    }
    assert!(results[0] == results[1]);

    blobs
        .delete_parts("file", vec![1, 2, 3, 4], &remains)
        .await
        .unwrap();
    assert!(files(&directory) == 1 && staging.is_assembled(&ids).await.unwrap());
    assert!(
        read(&blobs, &staging.file_key(&ids), size, 0..size)
            .await
            .unwrap()
            == content
    );
}

#[tokio::test]
async fn check_accepts_only_the_exact_stored_bytes() {
    let (blobs, directory) = open();
    for size in [0, 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
        let key = write(&blobs, &content(size)).await;
        let stored = std::fs::read(directory.path().join("file")).unwrap();
        let is_intact = |bytes: &[u8]| {
            let mut check = Check::new(&key, size);
            bytes.chunks(50_001).for_each(|piece| check.update(piece));
            check.is_intact()
        };
        assert!(is_intact(&stored), "{size}");
        for extra in [1, TAG_BYTES] {
            assert!(!is_intact(&[stored.clone(), vec![0; extra]].concat()), "{size}");
        }
        // At every boundary between chunks, and at the last byte.
        let boundaries = (0..stored.len()).step_by(CHUNK_BYTES as usize + TAG_BYTES);
        for position in boundaries.chain(stored.len().checked_sub(1)) {
            let mut flipped = stored.clone();
            flipped[position] ^= 1;
            assert!(
                !is_intact(&flipped) && !is_intact(&stored[..position]),
                "{size}: {position}"
            );
        }
    }
}
