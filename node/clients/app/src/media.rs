//! Voice messages and thumbnails, as `docs/protocols/media.md` specifies them.

use std::ops::RangeInclusive;

use crate::{Error, Item, Result};

const VOICE_KEY: &str = "media.voice_millis";
const THUMBNAIL_KEY: &str = "media.thumbnail";
const VOICE_MILLIS: RangeInclusive<u32> = 1..=9_999_999;
const THUMBNAIL_BYTES_MAX: usize = 16_384;
const THUMBNAIL_PIXELS: RangeInclusive<u64> = 1..=1 << 20;

/// A picture of at most 16,384 bytes and 1,048,576 pixels.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "uniffi", derive(uniffi::Record))]
pub struct Thumbnail {
    /// Its content.
    pub bytes: Vec<u8>,
    /// `image/jpeg`, `image/png` or `image/webp`.
    pub media_type: String,
}

impl Thumbnail {
    /// Returns a thumbnail, which is checked when it is sent.
    #[must_use]
    pub fn new(bytes: Vec<u8>, media_type: &str) -> Self {
        let media_type = media_type.to_owned();
        Self { bytes, media_type }
    }
}

/// Writes the fields into the data and the keys of an item that has its file.
pub(crate) fn encode(item: &mut Item, voice_millis: Option<u32>, thumbnail: Option<Thumbnail>) -> Result<()> {
    if let Some(millis) = voice_millis {
        item.extend.insert(VOICE_KEY.to_owned(), millis.to_string());
        voice_of(item).ok_or_else(|| {
            Error::invalid("a voice message needs an audio file and a duration of 1 to 9,999,999 ms")
        })?;
    }
    if let Some(Thumbnail { bytes, media_type }) = thumbnail {
        item.extend.insert(THUMBNAIL_KEY.to_owned(), media_type);
        if item.data.replace(bytes).is_some() || thumbnail_of(item).is_none() {
            return Err(Error::invalid(
                "a thumbnail needs a file and no data, and must be a JPEG, PNG or WebP of up to 16,384 bytes and 1,048,576 pixels",
            ));
        }
    }
    Ok(())
}

/// Sets the fields that are valid, in an item on its way to the app.
pub(crate) fn decode(mut item: Item) -> Item {
    item.voice_millis = voice_of(&item);
    item.thumbnail = thumbnail_of(&item);
    item
}

fn voice_of(item: &Item) -> Option<u32> {
    let is_audio = item.attachment.as_ref()?.media_type.starts_with("audio/");
    let millis = item.extend.get(VOICE_KEY)?.parse().ok()?;
    (is_audio && VOICE_MILLIS.contains(&millis)).then_some(millis)
}

fn thumbnail_of(item: &Item) -> Option<Thumbnail> {
    let media_type = item.extend.get(THUMBNAIL_KEY)?;
    let bytes = item.data.as_ref()?;
    let is_valid = item.attachment.is_some()
        && bytes.len() <= THUMBNAIL_BYTES_MAX
        && THUMBNAIL_PIXELS.contains(&pixels(bytes, media_type)?);
    is_valid.then(|| Thumbnail::new(bytes.clone(), media_type))
}

/// Reads a picture's area from its header. A small file can declare one that exhausts a decoder's memory.
fn pixels(bytes: &[u8], media_type: &str) -> Option<u64> {
    let shift_in = |number: u64, byte: &u8| number << 8 | u64::from(*byte);
    let big = |at: usize, length| Some(bytes.get(at..at + length)?.iter().fold(0, shift_in));
    let little = |at: usize, length| Some(bytes.get(at..at + length)?.iter().rfold(0, shift_in));
    match (media_type, bytes.get(..4)?, bytes.get(12..16)?) {
        ("image/png", b"\x89PNG", b"IHDR") => Some(big(16, 4)? * big(20, 4)?),
        ("image/webp", b"RIFF", b"VP8X") => Some((little(24, 3)? + 1) * (little(27, 3)? + 1)),
        ("image/webp", b"RIFF", b"VP8 ") => Some((little(26, 2)? & 0x3fff) * (little(28, 2)? & 0x3fff)),
        ("image/webp", b"RIFF", b"VP8L") => {
            little(21, 4).map(|bits| ((bits & 0x3fff) + 1) * ((bits >> 14 & 0x3fff) + 1))
        }
        ("image/jpeg", [0xff, 0xd8, ..], _) => {
            let mut at = 2;
            loop {
                match big(at, 2)? {
                    // The start of a baseline, extended or progressive frame.
                    0xffc0..=0xffc2 => return Some(big(at + 5, 2)? * big(at + 7, 2)?),
                    // Tables, metadata and comments.
                    0xffc4 | 0xffdb | 0xffdd | 0xffe0..=0xffef | 0xfffe => at += 2 + big(at + 2, 2)? as usize,
                    _ => return None,
                }
            }
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Attachment;

    /// Headers of pictures with 3 by 2 pixels.
    const HEADERS: [(&str, &[u8]); 5] = [
        ("image/png", b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR\0\0\0\x03\0\0\0\x02"),
        (
            "image/jpeg",
            b"\xff\xd8\xff\xe0\0\x04JF\xff\xc0\0\x11\x08\0\x02\0\x03",
        ),
        ("image/webp", b"RIFF....WEBPVP8X........\x02\0\0\x01\0\0"),
        ("image/webp", b"RIFF....WEBPVP8 .......\x9d\x01\x2a\x03\0\x02\0"),
        ("image/webp", b"RIFF....WEBPVP8L..../\x02\x40\0\0"),
    ];

    #[test]
    fn headers_give_the_area_and_damaged_ones_never_panic() {
        for (media_type, header) in HEADERS {
            assert_eq!(pixels(header, media_type), Some(6), "{header:?}");
            for index in 0..header.len() {
                assert_eq!(pixels(&header[..index], media_type), None);
                for byte in 0..=u8::MAX {
                    pixels(
                        &[&header[..index], &[byte], &header[index + 1..]].concat(),
                        media_type,
                    );
                }
            }
        }
    }

    #[test]
    fn invalid_fields_are_neither_sent_nor_shown() {
        let png = |rest: &[u8]| Some(Thumbnail::new([&HEADERS[0].1[..20], rest].concat(), "image/png"));
        for (file_type, voice, thumbnail, is_valid) in [
            ("audio/ogg", Some(4200), None, true),
            ("audio/ogg", Some(0), None, false),
            ("text/html", Some(4200), None, false),
            ("image/png", None, png(&[0, 0, 0, 2]), true),
            ("image/png", None, png(&[0, 9, 0, 0]), false),
            ("image/png", None, png(&[0, 0, 0, 2].repeat(5000)), false),
        ] {
            let name = String::new();
            let media_type = file_type.to_owned();
            let size = 1;
            let mut item = Item {
                attachment: Some(Attachment {
                    name,
                    media_type,
                    size,
                }),
                ..Item::default()
            };
            assert_eq!(encode(&mut item, voice, thumbnail.clone()).is_ok(), is_valid);
            let item = decode(item);
            assert_eq!(item.voice_millis, voice.filter(|_| is_valid));
            assert_eq!(item.thumbnail, thumbnail.filter(|_| is_valid));
        }
    }
}
