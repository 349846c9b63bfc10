//! Streams a file as UTF-8, counts its lines and limits the size of a row.

use crate::error::Error;
use encoding_rs::{Decoder, DecoderResult, Encoding};
use std::io::{self, BufRead, BufReader, Cursor};
use std::path::PathBuf;
use std::sync::Arc;

/// Maximum size of a row, in UTF-8.
pub(crate) const ROW_BYTES_MAX: usize = 1 << 20;
const BUFFER_BYTES: usize = 8 << 10;

/// Bytes that can be read more than once.
pub(crate) enum Source {
    File(PathBuf),
    Bytes(Arc<[u8]>),
}

impl Source {
    pub(crate) fn open(&self) -> io::Result<Box<dyn BufRead + Send>> {
        Ok(match self {
            Self::File(path) => Box::new(BufReader::new(std::fs::File::open(path)?)),
            Self::Bytes(bytes) => Box::new(Cursor::new(Arc::clone(bytes))),
        })
    }
}

/// A source and its encoding.
pub(crate) struct Input {
    pub(crate) source: Source,
    pub(crate) encoding: &'static Encoding,
}

impl Input {
    pub(crate) fn text(&self) -> io::Result<Text> {
        Ok(Text {
            bytes: self.source.open()?,
            decoder: self.encoding.new_decoder_with_bom_removal(),
            decoded: String::with_capacity(BUFFER_BYTES),
            position: 0,
            rest: Rest::More,
            line: 1,
            previous: 0,
            row_line: 1,
            row_bytes: 0,
        })
    }
}

/// The input after the decoded buffer.
enum Rest {
    More,
    Malformed,
    End,
}

/// One pass over an [`Input`].
pub(crate) struct Text {
    bytes: Box<dyn BufRead + Send>,
    decoder: Decoder,
    decoded: String,
    position: usize,
    rest: Rest,
    line: u64,
    previous: u8,
    row_line: u64,
    row_bytes: usize,
}

impl Text {
    /// Returns the line of the next byte. CR, LF and CRLF each end a line.
    pub(crate) fn line(&self) -> u64 {
        self.line
    }

    /// Restarts the count towards [`ROW_BYTES_MAX`], and returns the line.
    pub(crate) fn begin_row(&mut self) -> u64 {
        self.row_line = self.line;
        self.row_bytes = 0;
        self.line
    }

    pub(crate) fn peek(&mut self) -> Result<Option<u8>, Error> {
        while self.position == self.decoded.len() {
            match self.rest {
                Rest::More => self.decode()?,
                Rest::End => return Ok(None),
                Rest::Malformed => {
                    return Err(Error::Encoding(format!(
                        "line {} is not valid {}; save the file as UTF-8 without binary columns, or name its encoding \
                         with --encoding, such as gbk, shift_jis, windows-1251 or windows-1252",
                        self.line,
                        self.decoder.encoding().name()
                    )));
                }
            }
        }
        Ok(Some(self.decoded.as_bytes()[self.position]))
    }

    pub(crate) fn take(&mut self) -> Result<Option<u8>, Error> {
        let Some(byte) = self.peek()? else {
            return Ok(None);
        };
        self.position += 1;
        self.row_bytes += 1;
        if self.row_bytes > ROW_BYTES_MAX {
            let reason =
                "the row is larger than 1 MiB; close its open quote, or export it without its large columns";
            return Err(Error::syntax(self.row_line, reason));
        }
        self.line += u64::from(byte == b'\r' || (byte == b'\n' && self.previous != b'\r'));
        self.previous = byte;
        Ok(Some(byte))
    }

    /// Takes the next byte if it meets a condition.
    pub(crate) fn take_if(&mut self, wanted: impl Fn(u8) -> bool) -> Result<Option<u8>, Error> {
        match self.peek()? {
            Some(byte) if wanted(byte) => self.take(),
            _ => Ok(None),
        }
    }

    fn decode(&mut self) -> io::Result<()> {
        self.decoded.clear();
        self.position = 0;
        let bytes = self.bytes.fill_buf()?;
        let is_last = bytes.is_empty();
        let decoder = &mut self.decoder;
        let (result, read) = decoder.decode_to_string_without_replacement(bytes, &mut self.decoded, is_last);
        self.bytes.consume(read);
        self.rest = match result {
            DecoderResult::Malformed(..) => Rest::Malformed,
            DecoderResult::InputEmpty if is_last => Rest::End,
            _ => Rest::More,
        };
        Ok(())
    }
}
