//! How a search matches a display name, and the *terms* under which the name index stores one.
//!
//! A query reads the names of a single term, and then checks each. Terms are stored as hashes, so any change
//! to them must raise [`VERSION`], which rebuilds the index.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use tim_wire::extension::Needle;

/// The version of the rule that derives terms, including [`Needle::fold`].
pub const VERSION: u8 = 1;
/// The longest query. The rest of a longer name is neither matched nor returned.
pub const TEXT_BYTES_MAX: usize = 256;

/// The lengths of a word's prefixes that are terms, in characters.
const PREFIX_LENGTHS: [usize; 9] = [1, 2, 3, 4, 6, 8, 10, 12, 16];
/// The same for a term of two words.
const PAIR_LENGTHS: [usize; 3] = [1, 3, 6];

/// What a name belongs to. The numbers are part of the stored hashes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bearer {
    /// Many people share each word of their names, so every pair of words has terms too.
    Person = 1,
    Room = 2,
}

impl Bearer {
    /// Returns how many words of a name have terms.
    fn words_max(self) -> usize {
        match self {
            Self::Person => 10,
            Self::Room => 32,
        }
    }
}

/// Returns the part of a name that searches use.
#[must_use]
pub fn shortened(name: &str) -> &str {
    &name[..name.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Returns a name as it is compared and sorted: in lower case and without accents.
#[must_use]
pub fn folded(name: &str) -> String {
    Needle::fold(shortened(name))
}

/// Whether a character belongs to a script that writes names without spaces: Thai, Lao, Burmese, Korean,
/// Khmer, Japanese or Chinese. Folding splits a Korean syllable into letters, of which only the first counts.
fn is_unspaced(character: char) -> bool {
    matches!(
        u32::from(character),
        0xe00..=0xeff | 0x1000..=0x109f | 0x1100..=0x115f | 0x1780..=0x17ff | 0x3005..=0x9fff | 0x2_0000..=0x3_ffff
    )
}

fn runs(folded: &str) -> impl Iterator<Item = &str> {
    folded
        .split(|character: char| !character.is_alphanumeric())
        .filter(|run| !run.is_empty())
}

/// Returns the words of a name. Without spaces a word can start anywhere, so `王小明` also has the words `小明`
/// and `明`.
fn words(folded: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for run in runs(folded) {
        let mut follows_unspaced = false;
        for (offset, character) in run.char_indices() {
            if offset == 0 || is_unspaced(character) || (follows_unspaced && character.is_ascii()) {
                words.push(&run[offset..]);
            }
            follows_unspaced = is_unspaced(character) || (follows_unspaced && !character.is_ascii());
        }
    }
    words
}

fn prefixes<'a>(word: &'a str, lengths: &[usize]) -> Vec<&'a str> {
    let prefix = |length: &usize| {
        let (offset, last) = word.char_indices().nth(length - 1)?;
        Some(&word[..offset + last.len_utf8()])
    };
    lengths.iter().filter_map(prefix).collect()
}

fn longest_prefix<'a>(word: &'a str, lengths: &[usize]) -> &'a str {
    prefixes(word, lengths).pop().unwrap_or_default()
}

fn pair(one: &str, other: &str) -> String {
    format!("{} {}", one.min(other), one.max(other))
}

/// Returns the terms of a name. Every name has the empty one, which lists all.
#[must_use]
pub fn terms(bearer: Bearer, name: &str) -> BTreeSet<String> {
    let name = folded(name);
    let mut words = words(&name);
    words.truncate(bearer.words_max());
    let mut terms = BTreeSet::from([String::new()]);
    let mut earlier: Vec<&str> = Vec::new();
    for word in words {
        terms.extend(prefixes(word, &PREFIX_LENGTHS).into_iter().map(str::to_owned));
        if bearer == Bearer::Person {
            let own = prefixes(word, &PAIR_LENGTHS);
            for prefix in &own {
                terms.extend(earlier.iter().map(|other| pair(prefix, other)));
            }
            earlier.extend(own);
        }
    }
    terms
}

/// Returns a handle without its domain, which all colleagues share.
#[must_use]
pub fn local_part(handle: &str) -> &str {
    handle
        .trim_start_matches('@')
        .split('@')
        .next()
        .unwrap_or_default()
}

/// Returns the words of a folded query, longest first, without those that start another.
fn distinct_words(text: &str) -> Vec<String> {
    let mut given = Vec::from_iter(runs(text));
    given.sort_by_key(|word| Reverse(word.chars().count()));
    let mut words: Vec<String> = Vec::new();
    for word in given {
        if !words.iter().any(|longer| longer.starts_with(word)) {
            words.push(word.to_owned());
        }
    }
    words
}

/// The text of a search.
#[derive(Debug, Clone)]
pub struct NameQuery {
    text: String,
    /// Longest first. None starts another, so each needs its own word of a name.
    words: Vec<String>,
}

impl NameQuery {
    /// Returns `None` if the text exceeds [`TEXT_BYTES_MAX`].
    #[must_use]
    pub fn new(text: &str) -> Option<Self> {
        if text.len() > TEXT_BYTES_MAX {
            return None;
        }
        let text = folded(text.trim());
        let words = distinct_words(&text);
        Some(Self { text, words })
    }

    /// Returns whether each word starts a word of the name. A query without words, such as an emoji, matches
    /// anywhere. The TypeScript SDK has the same rule, and both must pass `node/clients/vectors/names.json`.
    #[must_use]
    pub fn matches(&self, name: &str) -> bool {
        let name = folded(name);
        if self.words.is_empty() {
            return name.contains(&self.text);
        }
        let words = words(&name);
        self.words
            .iter()
            .all(|wanted| words.iter().any(|word| word.starts_with(wanted.as_str())))
    }

    /// Returns whether it is the start of a handle, or matches the handle's [`local_part`] like a name.
    #[must_use]
    pub fn matches_handle(&self, handle: &str) -> bool {
        folded(handle).starts_with(&self.text) || self.matches(local_part(handle))
    }

    /// Returns the narrowest term that all matching names and local parts have.
    #[must_use]
    pub fn term(&self, bearer: Bearer) -> String {
        match (bearer, distinct_words(local_part(&self.text)).as_slice()) {
            (_, []) => String::new(),
            (Bearer::Person, [one, other, ..]) => pair(
                longest_prefix(one, &PAIR_LENGTHS),
                longest_prefix(other, &PAIR_LENGTHS),
            ),
            (_, [word, ..]) => longest_prefix(word, &PREFIX_LENGTHS).to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn finds(text: &str, name: &str) -> bool {
        let query = NameQuery::new(text).unwrap();
        let is_match = query.matches(name);
        for bearer in [Bearer::Person, Bearer::Room] {
            let has_term = terms(bearer, name).contains(&query.term(bearer));
            assert!(has_term || !is_match, "{name:?} lacks the term of {text:?}");
        }
        is_match
    }

    #[test]
    fn handle_is_found_by_its_start_or_its_words_but_not_by_its_domain() {
        let handle = "A.Martin@example.org";
        for (text, is_found) in [
            ("mart", true),
            ("a.martin@exa", true),
            (handle, true),
            ("example", false),
            ("a.martin@other", false),
        ] {
            let query = NameQuery::new(text).unwrap();
            assert_eq!(query.matches_handle(handle), is_found, "{text}");
            let has_term = terms(Bearer::Person, local_part(handle)).contains(&query.term(Bearer::Person));
            assert!(has_term || !is_found, "{text}");
        }
    }

    #[test]
    fn start_of_any_word_matches() {
        let vectors = include_str!("../../clients/vectors/names.json");
        let vectors: Vec<(String, Vec<String>, Vec<String>)> = serde_json::from_str(vectors).unwrap();
        for (name, found, missed) in &vectors {
            for text in found {
                assert!(finds(text, name), "{text:?} misses {name}");
            }
            for text in missed {
                assert!(!finds(text, name), "{text:?} finds {name}");
            }
        }
    }

    #[test]
    fn terms_change_only_with_their_version() {
        let stored = Vec::from_iter(terms(Bearer::Person, "Zoë Li")).join("|");
        assert_eq!((VERSION, stored.as_str()), (1, "|l|l z|l zoe|li|z|zo|zoe"));
    }

    #[test]
    fn longest_name_has_a_bounded_number_of_terms() {
        let name = String::from_iter('\u{4e00}'..'\u{9000}');
        let counts = [Bearer::Person, Bearer::Room].map(|bearer| terms(bearer, &name).len());
        assert_eq!(counts, [496, 289]);
    }

    proptest! {
        #[test]
        fn prefixes_of_words_find_their_name(
            words in prop::collection::vec("[abÉß]{1,18}|[王明김]{1,3}", 1..4),
            picks in prop::collection::vec((0..3_usize, 1..19_usize), 0..4),
        ) {
            let prefix = |&(word, length): &(usize, usize)| String::from_iter(words[word % words.len()].chars().take(length));
            let text = Vec::from_iter(picks.iter().map(prefix)).join(" ");
            prop_assert!(finds(&text.to_uppercase(), &words.join(" ")));
        }
    }
}
