//! Attachments.

use tim_e2ee::{Attachment, FileDecryptor, FileEncryptor, decrypt_file, encrypt_file, encrypted_size};

use crate::user::failure;

const CHUNK: usize = 65_536;

#[test]
fn file_streams_in_pieces_of_any_size() {
    for (size, piece) in [
        (0, 1),
        (3, 1),
        (CHUNK - 1, 999),
        (CHUNK, CHUNK),
        (2 * CHUNK + 1, CHUNK + 17),
    ] {
        let file: Vec<u8> = (0..=250).cycle().take(size).collect();
        let mut encryptor = FileEncryptor::new();
        let mut upload: Vec<u8> = file
            .chunks(piece)
            .flat_map(|bytes| encryptor.push(bytes))
            .collect();
        let (last, attachment) = encryptor.finish("name", "type");
        upload.extend(last);
        assert_eq!(
            (attachment.size, upload.len() as u64),
            (size as u64, encrypted_size(size as u64))
        );

        let mut decryptor = FileDecryptor::new(&attachment);
        let mut output: Vec<u8> = upload
            .chunks(piece)
            .flat_map(|bytes| decryptor.push(bytes).unwrap())
            .collect();
        output.extend(decryptor.finish().unwrap());
        assert!(output == file, "{size} bytes");
    }
}

#[test]
fn altered_file_is_refused() {
    let (upload, attachment) = encrypt_file("name", "type", &vec![7; 2 * CHUNK]);
    let chunks: Vec<&[u8]> = upload.chunks(CHUNK + 16).collect();
    let mut flipped = upload.clone();
    flipped[9] ^= 1;
    let reordered = [chunks[1], chunks[0], chunks[2]].concat();
    for altered in [
        flipped,
        reordered,
        chunks[..2].concat(),
        [upload.as_slice(), &[0]].concat(),
        Vec::new(),
    ] {
        assert_eq!(
            failure(decrypt_file(&attachment, &altered).map(drop)),
            "damagedFile"
        );
    }
    for other in [
        Attachment {
            sha256: [0; 32],
            ..attachment.clone()
        },
        Attachment {
            size: u64::MAX,
            ..attachment
        },
    ] {
        assert_eq!(failure(decrypt_file(&other, &upload).map(drop)), "damagedFile");
    }
}
