//! The files of a backup. Random bytes pass no checksum, so the input is also read as a manifest's body, as
//! records, and as changes to valid files.

use super::mutation::{bounded, mutated};
use bytes::Bytes;
use tim_backup_format::{
    Catalogue, Cell, Cipher, Delta, Encoded, FORMAT, Files, Inventory, Key, KeyFiles, Manifest, ManifestFile,
    Record, RecoveryKey, RecoveryPublicKey, Tally, segment,
};

pub(super) fn check(bytes: &[u8]) {
    let cipher = Cipher::new(&[1; 32]).expect("a key");
    if let Ok(file) = bounded(bytes.len(), || ManifestFile::decode(bytes)) {
        let _ = file.authenticate(&cipher);
    }
    if let Ok(manifest) = serde_json::from_slice::<Manifest>(bytes)
        && let Ok(file) = ManifestFile::decode(&manifest.encode(&cipher).expect("plain data"))
    {
        assert_eq!(file.authenticate(&cipher), Ok(()));
        assert_eq!(file.manifest, manifest);
    }
    let _ = (segment::check("", bytes), cipher.decrypt(0, bytes.to_vec()));
    check_records(bytes);
    check_object::<Catalogue>(bytes);
    check_object::<Delta>(bytes);
    check_object::<Files>(bytes);
    check_object::<Inventory>(bytes);
    check_changed_manifest(&cipher, bytes);
    check_changed_segment(&cipher, bytes);
    check_changed_keys(bytes);
}

fn check_object<T: Encoded + PartialEq>(bytes: &[u8]) {
    if let Ok(value) = T::decode(bytes) {
        assert!(T::decode(&value.encode().expect("plain data")) == Ok(value));
    }
}

fn check_records(mut rest: &[u8]) {
    let mut tally = Tally::default();
    while let Ok((record, after)) = bounded(rest.len(), || Record::decode(rest)) {
        let mut encoded = Vec::new();
        record.encode(&mut encoded).expect("plain data");
        let _ = tally.add(&record);
        assert_eq!(Record::decode(&encoded), Ok((record, &[][..])));
        rest = after;
    }
}

/// A changed manifest is refused unless it still means the same.
fn check_changed_manifest(cipher: &Cipher, changes: &[u8]) {
    let manifest = Manifest {
        format: FORMAT,
        id: "a".repeat(32),
        keys: vec![Key::default()],
        ..Manifest::default()
    };
    let changed = mutated(&manifest.encode(cipher).expect("plain data"), changes);
    if let Ok(file) = bounded(changed.len(), || ManifestFile::decode(&changed))
        && file.authenticate(cipher).is_ok()
    {
        assert_eq!(file.manifest, manifest);
    }
}

/// A changed segment is refused, and its tag protects it even without the checksum.
fn check_changed_segment(cipher: &Cipher, changes: &[u8]) {
    let content = Bytes::from_static(b"content");
    let rows = vec![vec![Cell::Null, Cell::Number(-1), Cell::Bytes(content.clone())]];
    let file = Record::File { id: [1; 16], size: 7 };
    let mut plain = Vec::new();
    for record in [Record::Rows { table: 1, rows }, file, Record::Content(content)] {
        record.encode(&mut plain).expect("plain data");
    }
    check_records(&mutated(&plain, changes));
    let valid = cipher.encrypt("", 0, plain.clone()).expect("a segment");
    let changed = mutated(&valid, changes);
    if let Ok(decrypted) = cipher.decrypt(0, changed.clone()) {
        assert_eq!(decrypted, plain);
        assert_eq!(segment::check("", &changed).is_ok(), changed == valid);
    }
}

/// Changed keys are refused unless they still mean the same.
fn check_changed_keys(changes: &[u8]) {
    let text = String::from_utf8_lossy(changes);
    let _ = (RecoveryKey::parse(&text), RecoveryPublicKey::parse(&text));
    let key = RecoveryKey::new([1; 32]);
    let files = KeyFiles {
        storage: "ring".to_owned(),
        federation: None,
    };
    let encrypted = key
        .public_key()
        .and_then(|public| public.encrypt(&files, "id", [2; 32]));
    let valid = serde_json::to_vec(&encrypted.expect("a key")).expect("plain data");
    if let Ok(changed) = serde_json::from_slice(&mutated(&valid, changes))
        && let Ok(decrypted) = key.decrypt(&changed, "id")
    {
        assert_eq!(decrypted.storage, files.storage);
    }
}
