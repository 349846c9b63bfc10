//! The files of a backup. Random bytes pass no checksum, so the input is also read as a manifest's body and as records.

use tim_backup_format::{Cipher, Manifest, ManifestFile, Record, Tally, segment};

pub(super) fn check(bytes: &[u8]) {
    let cipher = Cipher::new(&[1; 32]).expect("a key");
    if let Ok(file) = ManifestFile::decode(bytes) {
        let _ = file.authenticate(&cipher);
    }
    if let Ok(manifest) = serde_json::from_slice::<Manifest>(bytes)
        && let Ok(file) = ManifestFile::decode(&manifest.encode(&cipher).expect("plain data"))
    {
        assert_eq!(file.authenticate(&cipher), Ok(()));
        assert_eq!(file.manifest, manifest);
    }
    let _ = (segment::check(bytes), cipher.decrypt(0, bytes.to_vec()));
    let (mut rest, mut tally) = (bytes, Tally::default());
    while let Ok((record, after)) = Record::decode(rest) {
        let mut encoded = Vec::new();
        record.encode(&mut encoded).expect("plain data");
        let _ = tally.add(&record);
        assert_eq!(Record::decode(&encoded), Ok((record, &[][..])));
        rest = after;
    }
}
