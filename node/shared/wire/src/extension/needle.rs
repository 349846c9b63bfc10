//! The rule by which `search` matches a message. Clients apply it to encrypted conversations.
//!
//! The TypeScript SDK has the same rule. Both must pass `node/clients/vectors/search.json`.

use unicode_normalization::char::decompose_compatible;

use super::message::ATTACHMENT_NAME;
use crate::TimMessage;

/// Further words are ignored, because each costs a pass over the text.
const WORDS_MAX: usize = 16;

/// The text of a search.
#[derive(Debug, Clone)]
pub struct Needle {
    given: String,
    words: Vec<String>,
}

impl Needle {
    /// Prepares a search for `text`.
    #[must_use]
    pub fn new(text: &str) -> Self {
        let folded = fold(text);
        let words = folded.split_ascii_whitespace().take(WORDS_MAX);
        Self {
            given: text.to_owned(),
            words: words.map(str::to_owned).collect(),
        }
    }

    /// Returns the words, in the form of [`Self::fold`]. For the index of `tim-app`; not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn words(&self) -> &[String] {
        &self.words
    }

    /// Returns a text as it is compared. A change needs a new version of `tim-app`'s store, and outdates the
    /// nodes' stored search filters.
    #[doc(hidden)]
    #[must_use]
    pub fn fold(text: &str) -> String {
        fold(text)
    }

    /// Returns the texts of a message that are searched. For the nodes' filters; not a stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn texts(message: &TimMessage) -> [&str; 2] {
        let name = message.extend.as_ref().and_then(|keys| keys.get(ATTACHMENT_NAME));
        [message.data_string.as_ref(), name].map(|text| text.map_or("", String::as_str))
    }

    /// Returns whether each word is part of the message's text or of its file's name, whatever its case,
    /// accents and width. A search without words, such as one for a space, matches literally.
    #[must_use]
    pub fn is_in(&self, message: &TimMessage) -> bool {
        let texts = Self::texts(message);
        if self.words.is_empty() {
            return texts.iter().any(|text| text.contains(self.given.as_str()));
        }
        let texts = texts.map(fold);
        let mut words = self.words.iter();
        words.all(|word| texts.iter().any(|text| text.contains(word.as_str())))
    }
}

/// Maps each character by itself, so that a text always contains its substrings.
fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut folded = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            // These two ligatures are whole phrases, which would multiply the size of a text.
            '\u{fdfa}' | '\u{fdfb}' => folded.push(character),
            _ => decompose_compatible(character, |part| {
                for lower in part.to_lowercase() {
                    push_plain(lower, &mut folded);
                }
            }),
        }
    }
    folded
}

/// Handles what Unicode's compatibility decomposition leaves. Marks that are letters of their script, as in
/// Hindi or Thai, stay.
fn push_plain(lower: char, folded: &mut String) {
    match lower {
        // Accents, and the optional vowel points of Hebrew and Arabic.
        '\u{300}'..='\u{36f}' | '\u{591}'..='\u{5bd}' | '\u{5bf}' | '\u{5c1}' | '\u{5c2}' | '\u{5c7}' => {}
        '\u{640}' | '\u{64b}'..='\u{65f}' | '\u{670}' => {}
        // Invisible characters and variation selectors.
        '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{fe00}'..='\u{fe0f}' | '\u{feff}' => {}
        '\u{2018}'..='\u{201b}' | '\u{2bc}' => folded.push('\''),
        '\u{201c}'..='\u{201f}' => folded.push('"'),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => folded.push('-'),
        'ß' => folded.push_str("ss"),
        'æ' => folded.push_str("ae"),
        'œ' => folded.push_str("oe"),
        'ς' => folded.push('σ'),
        'ı' => folded.push('i'),
        'ø' => folded.push('o'),
        'ł' => folded.push('l'),
        'đ' => folded.push('d'),
        other => folded.push(other),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn message(text: String, name: Option<String>) -> TimMessage {
        TimMessage {
            data_string: Some(text),
            extend: name.map(|name| [(ATTACHMENT_NAME.to_owned(), name)].into()),
            ..TimMessage::default()
        }
    }

    #[test]
    fn search_vectors_hold() {
        let vectors = include_str!("../../../../clients/vectors/search.json");
        let vectors: Vec<(String, String, Option<String>, bool)> = serde_json::from_str(vectors).unwrap();
        for (query, text, name, is_found) in vectors {
            let message = message(text, name);
            assert_eq!(Needle::new(&query).is_in(&message), is_found, "{query}");
        }
    }

    proptest! {
        #[test]
        fn every_substring_is_found(before in "\\PC{0,4}|Α", part in "\\PC{1,4}|[ΣςİA \u{301}]{1,2}", after in "\\PC{0,4}|Α") {
            let message = message(format!("{before}{part}{after}"), None);
            prop_assert!(Needle::new(&part).is_in(&message));
        }
    }
}
