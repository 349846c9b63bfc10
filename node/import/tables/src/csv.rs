//! Reads CSV with any usual separator.
//!
//! The `csv` crate does not report whether a field was quoted, which separates NULL from "NULL" and padding
//! from content. It also accepts an unclosed quote, has no size limit and does not count lines that end with
//! CR.

use crate::error::Error;
use crate::header;
use crate::row::{COLUMNS_MAX, Cell, Row, Rows, too_many_columns};
use crate::text::{Input, Text};

const SEPARATORS: [u8; 4] = *b",;\t|";
/// The header must be among this many non-empty rows.
const HEADER_ROWS_MAX: usize = 20;

/// Splits a text into rows.
struct Splitter {
    text: Text,
    separator: u8,
}

impl Splitter {
    fn new(input: &Input, separator: u8) -> Result<Self, Error> {
        let text = input.text()?;
        Ok(Self { text, separator })
    }

    /// Returns the next row that has any text.
    fn row(&mut self) -> Result<Option<Row>, Error> {
        while self.text.peek()?.is_some() {
            let line = self.text.begin_row();
            let mut cells = Vec::new();
            let mut is_malformed = false;
            loop {
                let cell = self.field()?;
                is_malformed |= cell.is_none();
                cells.extend(cell);
                if cells.len() > COLUMNS_MAX {
                    return Err(too_many_columns(line));
                }
                if self.text.take()? != Some(self.separator) {
                    break;
                }
            }
            if is_malformed {
                let reason =
                    "text follows a closing quote; quote the whole field, and write a quote in it as \"\"";
                return Ok(Some(Row {
                    line,
                    cells: Err(reason.to_owned()),
                }));
            }
            if cells.iter().any(|cell| !cell.text.is_empty()) {
                return Ok(Some(Row {
                    line,
                    cells: Ok(cells),
                }));
            }
        }
        Ok(None)
    }

    /// Reads up to the next separator or line end. Returns `None` if text follows a closing quote.
    fn field(&mut self) -> Result<Option<Cell>, Error> {
        let separator = self.separator;
        let is_content = |byte: u8| byte != separator && byte != b'\r' && byte != b'\n';
        let mut bytes = Vec::new();
        while let Some(byte) = self
            .text
            .take_if(|byte| is_content(byte) && b" \t".contains(&byte))?
        {
            bytes.push(byte);
        }
        let quoted = match self.text.take_if(|byte| byte == b'"')? {
            Some(_) => Some(self.quoted()?),
            None => None,
        };
        while let Some(byte) = self.text.take_if(is_content)? {
            bytes.push(byte);
        }
        let unquoted = String::from_utf8_lossy(&bytes);
        let trimmed = unquoted.trim();
        Ok(match quoted {
            Some(_) if !trimmed.is_empty() => None,
            Some(text) => Some(Cell {
                text,
                is_quoted: true,
                is_trimmed: false,
            }),
            None => Some(Cell {
                text: trimmed.to_owned(),
                is_quoted: false,
                is_trimmed: trimmed.len() < unquoted.len(),
            }),
        })
    }

    fn quoted(&mut self) -> Result<String, Error> {
        let line = self.text.line();
        let mut bytes = Vec::new();
        while let Some(byte) = self.text.take()? {
            if byte == b'"' && self.text.take_if(|byte| byte == b'"')?.is_none() {
                return Ok(String::from_utf8_lossy(&bytes).into_owned());
            }
            bytes.push(byte);
        }
        Err(Error::syntax(
            line,
            "a quote is never closed; close it, or export the file again if it is truncated",
        ))
    }
}

/// Returns the separator that Excel's first line `sep=;` declares.
fn declared_separator(input: &Input) -> Result<Option<u8>, Error> {
    let mut text = input.text()?;
    let mut start = Vec::new();
    while start.len() < 6
        && let Some(byte) = text.take()?
    {
        start.push(byte.to_ascii_lowercase());
    }
    let rest = start.strip_prefix(b"\"").unwrap_or(&start).strip_prefix(b"sep=");
    Ok(rest.and_then(<[u8]>::first).copied().filter(u8::is_ascii))
}

/// Returns the separator and the line that give the most known column names.
fn find_header(input: &Input) -> Result<(u8, u64), Error> {
    let declared = declared_separator(input)?;
    let mut best = None;
    let mut known_max = 0;
    let mut failure = None;
    let mut is_empty = true;
    for separator in declared.map_or(SEPARATORS.to_vec(), |separator| vec![separator]) {
        let mut splitter = Splitter::new(input, separator)?;
        for index in 0..HEADER_ROWS_MAX {
            let row = splitter.row().unwrap_or_else(|error| {
                failure.get_or_insert(error);
                None
            });
            let Some(row) = row else { break };
            is_empty = false;
            let cells = row.cells.iter().flatten();
            let known = cells.filter(|cell| header::is_known(&cell.text)).count();
            // A single known word further down is more likely a value, such as the role "user".
            if known > known_max && (known > 1 || index <= usize::from(declared.is_some())) {
                best = Some((separator, row.line));
                known_max = known;
            }
        }
    }
    best.ok_or_else(|| match failure {
        Some(error) => error,
        None if is_empty => Error::Empty,
        None => Error::Columns(
            "found no header with known column names; add a first line such as username,password_hash or \
             username,friend_name, separated by commas, semicolons, tabs or |"
                .to_owned(),
        ),
    })
}

pub(crate) struct Reader {
    splitter: Splitter,
    columns: Vec<String>,
    /// The number of columns up to the last one with a name.
    width: usize,
    /// The header has spaces around its names, so those around values are layout too.
    is_padded: bool,
    /// The first skipped line, and their number.
    skipped: Option<(u64, u64)>,
}

impl Reader {
    pub(crate) fn open(input: &Input) -> Result<Self, Error> {
        let (separator, header_line) = find_header(input)?;
        let mut reader = Self {
            splitter: Splitter::new(input, separator)?,
            columns: Vec::new(),
            width: 0,
            is_padded: false,
            skipped: None,
        };
        while let Some(row) = reader.splitter.row()? {
            match row.cells {
                Ok(cells) if row.line == header_line => {
                    reader.is_padded = cells.iter().any(|cell| cell.is_trimmed);
                    let last = cells.iter().rposition(|cell| !cell.text.is_empty());
                    reader.width = last.map_or(0, |last| last + 1);
                    reader.columns = cells
                        .into_iter()
                        .take(reader.width)
                        .map(|cell| cell.text)
                        .collect();
                    break;
                }
                _ => reader.skip(row.line),
            }
        }
        Ok(reader)
    }

    fn skip(&mut self, line: u64) {
        self.skipped.get_or_insert((line, 0)).1 += 1;
    }

    /// Recognises a repeated header, and the rules, fences and row counts that SQL shells and Markdown add.
    fn is_decoration(&self, cells: &[Cell]) -> bool {
        let is_rule = |cell: &Cell| cell.text.bytes().all(|byte| b"-+:=`".contains(&byte));
        let is_count = |text: &str| text.starts_with('(') && (text.ends_with(" rows)") || text == "(1 row)");
        let is_name = |(cell, name): (&Cell, &String)| cell.text.trim_start_matches('\u{feff}') == name;
        self.width > 1
            && ((cells.iter().all(is_rule) && cells.iter().any(|cell| cell.text.len() > 2))
                || matches!(cells, [only] if is_count(&only.text))
                || (cells.len() >= self.width && cells.iter().zip(&self.columns).all(is_name)))
    }

    fn aligned(&self, mut cells: Vec<Cell>) -> Result<Vec<Cell>, String> {
        let found = cells.len();
        let width = self.width;
        if found < width {
            return Err(format!(
                "the row has {found} of the header's {width} fields; add the missing separators, or quote a value \
                 that has a line break"
            ));
        }
        if cells.drain(width..).any(|cell| !cell.text.is_empty()) {
            return Err(format!(
                "the row has more than the header's {width} fields; quote values that contain {:?}",
                char::from(self.splitter.separator)
            ));
        }
        for cell in &mut cells {
            cell.is_trimmed &= !self.is_padded;
        }
        Ok(cells)
    }
}

impl Rows for Reader {
    fn next_row(&mut self) -> Result<Option<Row>, Error> {
        while let Some(Row { line, cells }) = self.splitter.row()? {
            if cells.as_ref().is_ok_and(|cells| self.is_decoration(cells)) {
                self.skip(line);
                continue;
            }
            let cells = cells.and_then(|cells| self.aligned(cells));
            return Ok(Some(Row { line, cells }));
        }
        Ok(None)
    }

    fn columns(&self) -> &[String] {
        &self.columns
    }

    fn line(&self) -> u64 {
        self.splitter.text.line()
    }

    fn note(&self) -> Option<String> {
        let (first, count) = self.skipped?;
        Some(format!(
            "skipped titles, rules or repeated headers: {count}, the first on line {first}"
        ))
    }
}
