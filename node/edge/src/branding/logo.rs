//! Reads and checks `chat_page.logo_file`.

use bytes::Bytes;
use std::io::Read as _;
use std::path::Path;
use tim_catalogue::Report;
use tim_catalogue::configuration::{INVALID_VALUE, UNREADABLE_FILE};

pub(super) const PNG: &str = "image/png";
const SVG: &str = "image/svg+xml";

/// Every visitor loads the logo.
const BYTES_MAX: usize = 256 * 1_024;
/// Browsers do not install a web app with a smaller icon.
const SIDE_MIN: u32 = 192;
/// The signature and the start of the first chunk, which the width and the height follow.
const PNG_START: &[u8] = b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR";
/// Browsers do not show an SVG without it.
const SVG_NAMESPACE: &str = "http://www.w3.org/2000/svg";

#[derive(Debug)]
pub(crate) struct Logo {
    pub(crate) content_type: &'static str,
    pub(crate) content: Bytes,
    /// Its size, as a web app manifest states it.
    pub(super) sizes: String,
}

impl Logo {
    pub(super) fn read(file: &Path) -> Result<Self, Report> {
        let place = format!("chat_page.logo_file: {}", file.display());
        let mut content = Vec::new();
        std::fs::File::open(file)
            .and_then(|opened| opened.take(BYTES_MAX as u64 + 1).read_to_end(&mut content))
            .map_err(|error| {
                Report::new(&UNREADABLE_FILE, format!("{place}: {error}"))
                    .with_remedy("check the file's path and permissions")
            })?;
        Self::parse(content).map_err(|reason| {
            Report::new(&INVALID_VALUE, format!("{place}: {reason}")).with_remedy(format!(
                "use an SVG, or a square PNG of at least {SIDE_MIN} pixels, of up to {} KiB",
                BYTES_MAX / 1_024
            ))
        })
    }

    fn parse(content: Vec<u8>) -> Result<Self, String> {
        if content.len() > BYTES_MAX {
            return Err("the file is too large".to_owned());
        }
        let is_svg = |text: &str| text.contains("<svg") && text.contains(SVG_NAMESPACE);
        let (content_type, sizes) = match png_size(&content) {
            Some((width, height)) if width == height && width >= SIDE_MIN => {
                (PNG, format!("{width}x{height}"))
            }
            Some((width, height)) => return Err(format!("the picture has {width} by {height} pixels")),
            None if std::str::from_utf8(&content).is_ok_and(is_svg) => (SVG, "any".to_owned()),
            None => return Err("the file is neither a PNG nor an SVG with an xmlns attribute".to_owned()),
        };
        Ok(Self {
            content_type,
            content: content.into(),
            sizes,
        })
    }
}

fn png_size(content: &[u8]) -> Option<(u32, u32)> {
    let (width, rest) = content.strip_prefix(PNG_START)?.split_first_chunk::<4>()?;
    let height = rest.first_chunk::<4>()?;
    Some((u32::from_be_bytes(*width), u32::from_be_bytes(*height)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logo_has_the_type_and_size_of_its_content() {
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients/web");
        let read = |name: &str| {
            let logo = Logo::read(&page.join(name));
            logo.map(|logo| format!("{} {}", logo.content_type, logo.sizes))
                .unwrap_or_else(|report| report.to_string())
        };
        assert_eq!(read("icon.png"), "image/png 512x512");
        assert_eq!(read("icon.svg"), "image/svg+xml any");
        assert!(read("missing.png").starts_with("TIM-C103 chat_page.logo_file: "));
        assert!(read("app.css").starts_with("TIM-C102 chat_page.logo_file: "));
    }

    #[test]
    fn unusable_logo_is_refused_with_the_reason() {
        let png = |width: u32, height: u32| {
            let width = width.to_be_bytes();
            let height = height.to_be_bytes();
            [PNG_START, width.as_slice(), height.as_slice()].concat()
        };
        for (content, reason) in [
            (png(64, 64), "64 by 64 pixels"),
            (png(512, 200), "512 by 200 pixels"),
            (PNG_START.to_vec(), "neither"),
            (b"<svg/>".to_vec(), "xmlns"),
            (vec![b' '; BYTES_MAX + 1], "too large"),
        ] {
            let error = Logo::parse(content).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
