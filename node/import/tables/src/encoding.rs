//! Decides a file's encoding.

use crate::error::{Error, shown};
use crate::text::{Input, Source};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use std::io::Read as _;

/// The first bytes of files that are mistaken for tables.
const OTHER_FORMATS: [(&[u8], &str); 6] = [
    (b"PK\x03\x04", "an Excel workbook or a ZIP archive"),
    (b"\xd0\xcf\x11\xe0", "an Excel workbook"),
    (b"\x1f\x8b", "compressed with gzip"),
    (b"SQLite format 3\0", "a SQLite database"),
    (b"\xff\xfe\0\0", "encoded in UTF-32"),
    (b"\0\0\xfe\xff", "encoded in UTF-32"),
];

/// The letters that occur together in a Western word. Text in another encoding mixes them: Czech Jiří becomes
/// Jiøí.
const ALPHABETS: [&str; 5] = [
    "áâäçéëíîóôöúüßšž",
    "àâæçéèêëîïôœùûüÿ",
    "áàâãçéêíñóôõúü",
    "àèéìòóù",
    "åæøäöéü",
];
const PUNCTUATION: &str = "‘’“”„«»–—…€°·¡¿©®™\u{a0}";
const WORD_BYTES_MAX: usize = 256;

pub(crate) fn detect(source: Source, label: Option<&str>, notes: &mut Vec<String>) -> Result<Input, Error> {
    let named = label.map(by_label).transpose()?;
    let mut start = Vec::new();
    source.open()?.take(16).read_to_end(&mut start)?;
    if let Some((_, format)) = OTHER_FORMATS.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Err(Error::Encoding(format!(
            "the file is {format}; save the table as CSV in UTF-8"
        )));
    }
    let evident = match start[..] {
        [1..=255, 0, ..] => Some(UTF_16LE),
        [0, 1..=255, ..] => Some(UTF_16BE),
        _ => Encoding::for_bom(&start).map(|(encoding, _)| encoding),
    };
    if let Some(encoding) = evident {
        return Ok(Input { source, encoding });
    }
    let mut input = Input {
        source,
        encoding: UTF_8,
    };
    input.encoding = match (named, has_non_ascii(&input)) {
        (Some(named), Ok(true)) if named != UTF_8 => {
            return Err(Error::Options(format!(
                "the file is valid UTF-8, which {} would garble; omit --encoding for this file",
                named.name()
            )));
        }
        (Some(named), _) => named,
        (None, Ok(_)) => UTF_8,
        (None, Err(error @ Error::Encoding(_))) => {
            let sample = western_sample(&input.source)?.ok_or(error)?;
            notes.push(format!(
                "read as Windows-1252; if {} is misspelt, name the encoding with --encoding",
                shown(&sample)
            ));
            WINDOWS_1252
        }
        (None, Err(error)) => return Err(error),
    };
    Ok(input)
}

fn by_label(label: &str) -> Result<&'static Encoding, Error> {
    let standard = match label.to_ascii_lowercase().as_str() {
        "cp936" => "gbk",
        "cp932" => "shift_jis",
        "cp949" => "euc-kr",
        "cp950" => "big5",
        "latin-1" => "latin1",
        _ => label,
    };
    Encoding::for_label_no_replacement(standard.as_bytes()).ok_or_else(|| {
        Error::Options(format!(
            "--encoding {} is unknown; use a name such as utf-8, gbk, big5, shift_jis, euc-kr or windows-1252",
            shown(label)
        ))
    })
}

/// Decodes the whole input.
fn has_non_ascii(input: &Input) -> Result<bool, Error> {
    let mut text = input.text()?;
    let mut found = false;
    while let Some(byte) = text.take()? {
        found |= !byte.is_ascii();
        text.begin_row();
    }
    Ok(found)
}

/// Returns the first non-ASCII word, if all of them are plausible in Windows-1252.
fn western_sample(source: &Source) -> Result<Option<String>, Error> {
    let mut word = Vec::new();
    let mut sample = None;
    for byte in source.open()?.bytes().chain([Ok(b' ')]) {
        let byte = byte?;
        if byte.is_ascii_alphabetic() || !byte.is_ascii() {
            word.push(byte);
            if word.len() < WORD_BYTES_MAX {
                continue;
            }
        }
        if !word.is_ascii() {
            let has_utf8 = word.utf8_chunks().any(|chunk| !chunk.valid().is_ascii());
            let decoded = WINDOWS_1252.decode_without_bom_handling(&word).0;
            if has_utf8 || !decoded.split(|mark| PUNCTUATION.contains(mark)).all(is_western) {
                return Ok(None);
            }
            sample.get_or_insert_with(|| decoded.into_owned());
        }
        word.clear();
    }
    Ok(sample)
}

fn is_western(word: &str) -> bool {
    let word = word.to_lowercase();
    let fits = |alphabet: &&str| {
        word.chars()
            .all(|letter| letter.is_ascii() || alphabet.contains(letter))
    };
    let is_latin = word.chars().count() < 2 || word.bytes().any(|byte| byte.is_ascii());
    is_latin && ALPHABETS.iter().any(fits)
}
