//! Validates the name and the media type of a file.

use crate::error::Error;

const NAME_BYTES_MAX: usize = 255;
const MEDIA_TYPE_BYTES_MAX: usize = 255;

pub(crate) fn file_name(name: &str) -> Result<String, Error> {
    // Bidirectional overrides can disguise a file's extension.
    let is_control = |character: char| {
        character.is_control() || matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    if name.trim().is_empty() || name.len() > NAME_BYTES_MAX || name.contains(is_control) {
        Err(Error::Invalid(format!(
            "name: expected 1 to {NAME_BYTES_MAX} bytes without control characters"
        )))
    } else {
        Ok(name.to_owned())
    }
}

/// Returns `type/subtype` in lower case. Parameters such as `codecs` are dropped.
pub(crate) fn media_type(declared: &str) -> Result<String, Error> {
    let is_token = |token: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"!#$&-^_.+".contains(&byte);
        !token.is_empty() && token.bytes().all(is_allowed)
    };
    let essence = declared.split(';').next().unwrap_or_default().trim();
    match essence.split_once('/') {
        None if essence.is_empty() => Ok("application/octet-stream".to_owned()),
        Some((kind, subtype))
            if is_token(kind) && is_token(subtype) && essence.len() <= MEDIA_TYPE_BYTES_MAX =>
        {
            Ok(essence.to_ascii_lowercase())
        }
        _ => Err(Error::Invalid(
            "mediaType: expected type/subtype, such as image/png".to_owned(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_media_types_are_validated() {
        assert!(file_name("Übersicht \"1\".pdf").is_ok());
        for name in ["", " ", "a\r\nb", "photo\u{202e}gpj.exe", &"a".repeat(256)] {
            assert!(file_name(name).is_err(), "{name:?}");
        }
        assert_eq!(media_type("").unwrap(), "application/octet-stream");
        assert_eq!(media_type("Audio/WebM; codecs=opus").unwrap(), "audio/webm");
        for declared in ["png", "image/", "image/png,text/html", "image/png\r\nx: y"] {
            assert!(media_type(declared).is_err(), "{declared:?}");
        }
    }
}
