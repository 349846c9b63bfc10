//! The appearance of the chat page.

use crate::LoadError;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

const NAME_CHARACTERS_MAX: usize = 60;

/// Section `[chat_page]`: the appearance of the page that `listeners.chat_page` serves.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct ChatPage {
    /// Name in the title, the heading, notifications and the web app, of up to 60 characters. If empty, it is
    /// "TimCluster chat" in the page's language.
    pub name: String,
    /// File with the logo and icon: an SVG, or a square PNG of at least 192 pixels, of up to 256 KiB. It is
    /// read at start. If empty, TimCluster's icon is used.
    pub logo_file: PathBuf,
    /// Colour of buttons, links and the user's own messages, as `#rrggbb`. The page adjusts its lightness to
    /// keep text readable. If empty, it is blue.
    pub accent_color: String,
    /// Replaces `accent_color` in the dark theme, unless it is empty.
    pub dark_accent_color: String,
    /// Shows first-time visitors a demo while registration is open. If `false`, the page opens on the login
    /// form, and can be installed as a web app.
    pub demo: bool,
}

impl Default for ChatPage {
    fn default() -> Self {
        Self {
            name: String::new(),
            logo_file: PathBuf::new(),
            accent_color: String::new(),
            dark_accent_color: String::new(),
            demo: true,
        }
    }
}

impl ChatPage {
    /// Returns the red, green and blue of the accents for the light and the dark theme, if any are set.
    pub fn accents(&self) -> Option<[[u8; 3]; 2]> {
        let light = parse_color(&self.accent_color)?;
        Some([light, parse_color(&self.dark_accent_color).unwrap_or(light)])
    }

    pub(crate) fn validate(&self) -> Result<(), LoadError> {
        let name = self.name.as_str();
        if name.chars().count() > NAME_CHARACTERS_MAX
            || name.contains(char::is_control)
            || name.trim() != name
        {
            let valid =
                format!("one line of up to {NAME_CHARACTERS_MAX} characters, without spaces at its ends");
            let shown = name.escape_debug().to_string();
            return Err(LoadError::invalid("chat_page.name", &shown, &valid));
        }
        for (key, color) in [
            ("chat_page.accent_color", &self.accent_color),
            ("chat_page.dark_accent_color", &self.dark_accent_color),
        ] {
            if !color.is_empty() && parse_color(color).is_none() {
                let valid = "# and six hexadecimal digits, such as \"#0b7a5c\"";
                return Err(LoadError::invalid(key, color, valid));
            }
        }
        if self.accent_color.is_empty() && !self.dark_accent_color.is_empty() {
            return Err(LoadError::missing("chat_page.accent_color"));
        }
        Ok(())
    }
}

fn parse_color(text: &str) -> Option<[u8; 3]> {
    let digits = text.strip_prefix('#')?;
    if digits.len() != 6 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let [_, red, green, blue] = u32::from_str_radix(digits, 16).ok()?.to_be_bytes();
    Some([red, green, blue])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> ChatPage {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn dark_accent_defaults_to_the_accent() {
        assert_eq!(ChatPage::default().accents(), None);
        let page = read("name = '<研发> & Co'\naccent_color = '#0B7a5c'");
        page.validate().unwrap();
        assert_eq!(page.accents(), Some([[0x0b, 0x7a, 0x5c]; 2]));
        let page = read("accent_color = '#000001'\ndark_accent_color = '#ff0000'");
        assert_eq!(page.accents(), Some([[0, 0, 1], [255, 0, 0]]));
    }

    #[test]
    fn invalid_names_and_colors_are_refused_with_their_key() {
        let long = format!("name = '{}'", "a".repeat(NAME_CHARACTERS_MAX + 1));
        for (text, expected) in [
            (long.as_str(), "TIM-C102 chat_page.name"),
            ("name = ' '", "TIM-C102 chat_page.name"),
            ("name = \"a\\nb\"", "TIM-C102 chat_page.name: \"a\\nb\""),
            ("accent_color = 'red'", "TIM-C102 chat_page.accent_color"),
            ("accent_color = '#fff'", "TIM-C102 chat_page.accent_color"),
            ("accent_color = '#+12345'", "TIM-C102 chat_page.accent_color"),
            (
                "dark_accent_color = '#123456;'",
                "TIM-C102 chat_page.dark_accent_color",
            ),
            ("dark_accent_color = '#123456'", "TIM-C105 chat_page.accent_color"),
        ] {
            let error = read(text).validate().unwrap_err().to_string();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
