//! Decodes text files as editors and shells save them: UTF-8 or UTF-16, with or without a byte order mark.

use std::fs::File;
use std::io::{Error, ErrorKind, Read as _};
use std::path::Path;

/// The byte order mark in UTF-8.
pub const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The largest manifest, configuration, key or certificate file. Kubernetes itself stores no object over a
/// few MiB.
const FILE_MIB_MAX: u64 = 16;

/// An encoding with more than one byte per ASCII character.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WideEncoding {
    /// Little-endian UTF-16, which Windows PowerShell writes.
    Utf16Le,
    /// Big-endian UTF-16.
    Utf16Be,
    /// UTF-32 in either byte order.
    Utf32,
}

impl WideEncoding {
    /// Detects the encoding from a byte order mark, or from the zero bytes of an initial ASCII character.
    #[must_use]
    pub fn detect(start: &[u8]) -> Option<Self> {
        match start {
            [0xff, 0xfe, 0, 0, ..] | [_, 0, 0, 0, ..] | [0, 0, ..] => Some(Self::Utf32),
            [0xff, 0xfe, ..] | [_, 0, ..] => Some(Self::Utf16Le),
            [0xfe, 0xff, ..] | [0, _, ..] => Some(Self::Utf16Be),
            _ => None,
        }
    }

    /// The encoding's name, as `iconv` accepts it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Utf16Le => "UTF-16LE",
            Self::Utf16Be => "UTF-16BE",
            Self::Utf32 => "UTF-32",
        }
    }
}

/// Reads a text file without its byte order mark.
///
/// # Errors
/// The file cannot be read, is too large ([`ErrorKind::FileTooLarge`]), or has another encoding
/// ([`ErrorKind::InvalidData`]).
pub fn read(file: &Path) -> Result<String, Error> {
    let file = File::open(file)?;
    // A pipe has no size, so the read itself has the limit.
    let limit = (FILE_MIB_MAX << 20) + 1;
    // A buffer that grows would leave copies of a key behind.
    let mut bytes = Vec::with_capacity(file.metadata()?.len().min(limit) as usize);
    if file.take(limit).read_to_end(&mut bytes)? as u64 == limit {
        let reason = format!("the file is larger than {FILE_MIB_MAX} MiB");
        return Err(Error::new(ErrorKind::FileTooLarge, reason));
    }
    decode(bytes).map_err(|reason| Error::new(ErrorKind::InvalidData, reason))
}

/// Returns advice for an error of [`read`].
#[must_use]
pub fn remedy(error: &Error) -> &'static str {
    match error.kind() {
        ErrorKind::InvalidData => "save the file as UTF-8",
        ErrorKind::FileTooLarge => "check that this is the intended file",
        _ => "check the file's path and permissions",
    }
}

/// Returns the number of the line that contains a byte offset, starting at 1.
pub(crate) fn line_at(text: &[u8], offset: usize) -> usize {
    text.iter().take(offset).filter(|byte| **byte == b'\n').count() + 1
}

/// Decodes the content of a text file, without its byte order mark.
///
/// # Errors
/// It is neither UTF-8 nor UTF-16.
pub fn decode(bytes: Vec<u8>) -> Result<String, String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, rest) = bytes.as_chunks::<2>();
        let units: Vec<u16> = pairs.iter().copied().map(unit).collect();
        let text = String::from_utf16(&units).ok().filter(|_| rest.is_empty());
        text.ok_or_else(|| "the file starts as UTF-16 but is not valid UTF-16".to_owned())
    };
    let text = match WideEncoding::detect(&bytes) {
        Some(WideEncoding::Utf16Le) => utf16(u16::from_le_bytes)?,
        Some(WideEncoding::Utf16Be) => utf16(u16::from_be_bytes)?,
        Some(WideEncoding::Utf32) => return Err("the file is encoded in UTF-32 or is not text".to_owned()),
        None => String::from_utf8(bytes).map_err(|error| {
            let line = line_at(error.as_bytes(), error.utf8_error().valid_up_to());
            format!("line {line} is not valid UTF-8")
        })?,
    };
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unicode_encodings_give_the_same_text() {
        const TEXT: &str = "zone = \"Zürich 🌍\"\r\n";
        for written in [TEXT.to_owned(), format!("\u{feff}{TEXT}")] {
            let little = written.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = written.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [little, big, written.into_bytes()] {
                assert_eq!(decode(bytes).as_deref(), Ok(TEXT));
            }
        }
    }

    #[test]
    fn oversized_file_is_refused_by_its_size() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (excess, kind) in [(0, ErrorKind::InvalidData), (1, ErrorKind::FileTooLarge)] {
            file.as_file().set_len((FILE_MIB_MAX << 20) + excess).unwrap();
            assert_eq!(read(file.path()).unwrap_err().kind(), kind);
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_cause() {
        assert_eq!(
            decode(b"a\n# Z\xfcrich".to_vec()).unwrap_err(),
            "line 2 is not valid UTF-8"
        );
        assert!(
            decode(b"\xff\xfe\0\0a\0\0\0".to_vec())
                .unwrap_err()
                .contains("UTF-32")
        );
        assert!(decode(b"\xff\xfea\0b".to_vec()).unwrap_err().contains("UTF-16"));
    }
}
