//! Decodes the text files that users write: by the byte order mark, else in the named encoding, else as
//! UTF-8. Nothing is guessed, and nothing is replaced.

use encoding_rs::UTF_8;
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use std::fs::File;
use std::io::{self, BufRead, Chain, Cursor, Error, ErrorKind, Read};
use std::path::Path;
use zeroize::Zeroizing;

pub use encoding_rs::Encoding;

/// The byte order mark in UTF-8. Concatenated files have one on later lines too.
pub const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";

/// The largest manifest, configuration, key or certificate file. Kubernetes itself stores no object over a
/// few MiB.
const FILE_MIB_MAX: u64 = 16;
const BUFFER_BYTES: usize = 8 << 10;
const CHARACTER_BYTES_MAX: usize = 4;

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
    let mut bytes = Zeroizing::new(Vec::with_capacity(file.metadata()?.len().min(limit) as usize));
    if file.take(limit).read_to_end(&mut bytes)? as u64 == limit {
        let reason = format!("the file is larger than {FILE_MIB_MAX} MiB");
        return Err(Error::new(ErrorKind::FileTooLarge, reason));
    }
    decode(&bytes)
}

/// Returns advice for an error of [`read`].
#[must_use]
pub fn remedy(error: &Error) -> &'static str {
    match error.kind() {
        ErrorKind::InvalidData => "choose the encoding in your editor, or convert the file with iconv",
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
/// [`ErrorKind::InvalidData`]: it is neither UTF-8 nor UTF-16 with a byte order mark.
pub fn decode(bytes: &[u8]) -> Result<String, Error> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    check_first_line(text.as_bytes())?;
    if is_malformed {
        let offset = text.find(char::REPLACEMENT_CHARACTER).unwrap_or_default();
        return Err(malformed(line_at(text.as_bytes(), offset), encoding));
    }
    Ok(text.into_owned())
}

/// The cause of an error about bytes that are not text.
#[derive(Debug, thiserror::Error)]
#[error("{0}; save the file as UTF-8")]
struct Undecodable(String);

/// Returns whether an error of this module is about the file's encoding.
#[must_use]
pub fn is_undecodable(error: &Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Undecodable>())
}

fn malformed(line: usize, encoding: &'static Encoding) -> Error {
    let cause = format!("line {line} is not valid {}", encoding.name());
    Error::new(ErrorKind::InvalidData, Undecodable(cause))
}

/// NUL is valid in every encoding, but a parser's error about it would not name the cause.
fn check_first_line(text: &[u8]) -> Result<(), Error> {
    if memchr::memchr3(0, b'\n', b'\r', text).is_some_and(|offset| text[offset] == 0) {
        let cause =
            "line 1 has NUL bytes, as in a workbook, an archive, UTF-32, or UTF-16 without a byte order mark";
        return Err(Error::new(ErrorKind::InvalidData, Undecodable(cause.to_owned())));
    }
    Ok(())
}

/// Returns the encoding with a WHATWG label, or with the name of a Windows code page.
///
/// # Errors
/// The label is unknown.
pub fn encoding(label: &str) -> Result<&'static Encoding, String> {
    let standard = match label.to_ascii_lowercase().as_str() {
        "cp936" => "gbk",
        "cp932" => "shift_jis",
        "cp949" => "euc-kr",
        "cp950" => "big5",
        "latin-1" => "latin1",
        _ => label,
    };
    Encoding::for_label_no_replacement(standard.as_bytes()).ok_or_else(|| {
        "expected a name such as utf-8, gbk, big5, shift_jis, euc-kr or windows-1252".to_owned()
    })
}

/// Streams a file of any size as valid UTF-8, without its byte order mark.
///
/// It returns all text before a malformed byte, and then [`ErrorKind::InvalidData`] with that byte's line.
#[derive(Debug)]
pub struct Reader<R> {
    decoded: DecodeReaderBytes<Chain<Cursor<Vec<u8>>, R>, Vec<u8>>,
    encoding: &'static Encoding,
    buffer: Vec<u8>,
    /// The start of the unread text in the buffer.
    position: usize,
    /// The end of the valid text in the buffer. Part of a character or a malformed byte may follow.
    valid_end: usize,
    /// The counts before the buffer. Lines end with LF, CRLF or CR, so the larger one counts them.
    line_feeds: usize,
    carriage_returns: usize,
}

impl<R: Read> Reader<R> {
    /// Reads the byte order mark, which takes precedence over `named`.
    ///
    /// # Errors
    /// The input cannot be read.
    pub fn new(mut input: R, named: Option<&'static Encoding>) -> Result<Self, Error> {
        // The builder's `bom_override` ignores the mark of UTF-8 when `utf8_passthru` is set.
        let mut start = Vec::new();
        input
            .by_ref()
            .take(UTF8_BOM.len() as u64)
            .read_to_end(&mut start)?;
        let marked = Encoding::for_bom(&start).map(|(encoding, _)| encoding);
        let encoding = marked.or(named).unwrap_or(UTF_8);
        // UTF-8 passes through unchanged, so that a U+FFFD in it is not taken for a malformed byte.
        let decoded = DecodeReaderBytesBuilder::new()
            .encoding((encoding != UTF_8).then_some(encoding))
            .utf8_passthru(true)
            .strip_bom(true)
            .build(Cursor::new(start).chain(input));
        Ok(Self {
            decoded,
            encoding,
            buffer: Vec::new(),
            position: 0,
            valid_end: 0,
            line_feeds: 0,
            carriage_returns: 0,
        })
    }

    /// Returns the encoding in which it reads the input.
    pub fn encoding(&self) -> &'static Encoding {
        self.encoding
    }

    /// Replaces the text that was read with more input. Returns false at the end of the input.
    fn refill(&mut self) -> Result<bool, Error> {
        let done = &self.buffer[..self.valid_end];
        self.line_feeds += memchr::memchr_iter(b'\n', done).count();
        self.carriage_returns += memchr::memchr_iter(b'\r', done).count();
        self.buffer.drain(..self.valid_end);
        self.position = 0;
        self.valid_end = 0;

        let mut chunk = [0; BUFFER_BYTES];
        let length = self.decoded.read(&mut chunk)?;
        self.buffer.extend_from_slice(&chunk[..length]);
        let line = self.line_feeds.max(self.carriage_returns) + 1;
        if line == 1 {
            check_first_line(&self.buffer)?;
        }

        self.valid_end = match str::from_utf8(&self.buffer) {
            // The decoder has turned each malformed byte into U+FFFD.
            Ok(text) if self.encoding != UTF_8 => text.find("\u{fffd}").unwrap_or(text.len()),
            Ok(text) => text.len(),
            Err(error) => error.valid_up_to(),
        };
        let may_be_partial = length > 0 && self.buffer.len() < CHARACTER_BYTES_MAX;
        if self.valid_end == 0 && !self.buffer.is_empty() && !may_be_partial {
            return Err(malformed(line, self.encoding));
        }
        Ok(!self.buffer.is_empty())
    }
}

impl<R: Read> BufRead for Reader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.position == self.valid_end && self.refill()? {}
        Ok(&self.buffer[self.position..self.valid_end])
    }

    fn consume(&mut self, length: usize) {
        self.position += length;
    }
}

impl<R: Read> Read for Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.fill_buf()?.read(buffer)?;
        self.consume(length);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::{GBK, UTF_16LE, WINDOWS_1250};

    fn streamed(bytes: &[u8], named: Option<&'static Encoding>) -> Result<String, String> {
        io::read_to_string(Reader::new(bytes, named).unwrap()).map_err(|error| error.to_string())
    }

    fn utf16(text: &str, unit: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    }

    #[test]
    fn byte_order_mark_takes_precedence_over_the_named_encoding() {
        // Some characters cross the end of a buffer.
        let text = "zone = \"Zürich 🌍李\"\r\n".repeat(3_000);
        let marked = format!("\u{feff}{text}");
        for bytes in [
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            marked.into_bytes(),
        ] {
            assert_eq!(decode(&bytes).unwrap(), text);
            assert_eq!(streamed(&bytes, None).unwrap(), text);
            assert_eq!(streamed(&bytes, Some(WINDOWS_1250)).unwrap(), text);
        }
    }

    #[test]
    fn file_without_a_mark_is_in_the_named_encoding_or_utf8() {
        assert_eq!(streamed(b"V\xecra", Some(WINDOWS_1250)).unwrap(), "Věra");
        assert_eq!(streamed(b"a\0b\0", Some(UTF_16LE)).unwrap(), "ab");
        for text in ["", "a", "Věra \u{fffd}"] {
            assert_eq!(decode(text.as_bytes()).unwrap(), text);
            assert_eq!(streamed(text.as_bytes(), None).unwrap(), text);
        }
    }

    #[test]
    fn other_encodings_are_refused_with_the_line() {
        let late = ["a\r\n".repeat(9_000).as_bytes(), b"V\xecra"].concat();
        for (bytes, cause) in [
            (&b"a\nV\xecra\nb"[..], "line 2 is not valid UTF-8"),
            (&late, "line 9001 is not valid UTF-8"),
            (b"truncated \xc3", "line 1 is not valid UTF-8"),
            (b"\xff\xfea\0\n\0\0\xd8b\0", "line 2 is not valid UTF-16LE"),
            (b"\xff\xfea\0b", "line 1 is not valid UTF-16LE"),
            (b"a\0b\0", "line 1 has NUL bytes"),
            (b"\xff\xfe\0\0a\0\0\0", "line 1 has NUL bytes"),
        ] {
            for error in [
                decode(bytes).unwrap_err().to_string(),
                streamed(bytes, None).unwrap_err(),
            ] {
                assert!(error.starts_with(cause), "{cause}: {error}");
                assert!(error.ends_with("save the file as UTF-8"), "{error}");
            }
        }
        let error = streamed(b"a\rb\r\xff,", Some(GBK)).unwrap_err();
        assert!(error.starts_with("line 3 is not valid GBK"), "{error}");
    }

    #[test]
    fn oversized_file_is_refused_by_its_size() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (excess, kind) in [(0, ErrorKind::InvalidData), (1, ErrorKind::FileTooLarge)] {
            file.as_file().set_len((FILE_MIB_MAX << 20) + excess).unwrap();
            assert_eq!(read(file.path()).unwrap_err().kind(), kind);
        }
    }
}
