//! The counts that stand for those reactions to a message that are not listed one by one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::feature::FeatureLevel;

/// The most texts that have a count of their own. It keeps the counts small whatever accounts send.
const TEXTS_MAX: usize = 64;

/// The count that includes a reaction. It is stored with postcard, so variants are only added at the end.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum CountedAs {
    /// The count of its text.
    Text(String),
    /// The count of all texts for which there was no room.
    OtherText,
    /// It is the removal of an earlier reaction.
    Removed,
    /// Only the members can read it.
    Encrypted,
}

/// Numbers of reactions. None is 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReactionCounts(BTreeMap<CountedAs, u32>);

impl ReactionCounts {
    /// Below this level, a message's row lists all of its reactions.
    pub const LEVEL: FeatureLevel = FeatureLevel(8);

    /// Counts a reaction, whose text is `None` if it is encrypted. Returns the count that includes it.
    pub fn add(&mut self, text: Option<String>) -> CountedAs {
        let counted_as = match text {
            None => CountedAs::Encrypted,
            Some(text) if text.is_empty() => CountedAs::Removed,
            Some(text) => self.count_for(text),
        };
        self.restore(counted_as.clone());
        counted_as
    }

    fn count_for(&self, text: String) -> CountedAs {
        let own = CountedAs::Text(text);
        let texts = self.0.keys().filter(|key| matches!(key, CountedAs::Text(_)));
        // The other texts may include this one, and a new count would then be too low.
        let has_room = texts.count() < TEXTS_MAX && !self.0.contains_key(&CountedAs::OtherText);
        if has_room || self.0.contains_key(&own) {
            own
        } else {
            CountedAs::OtherText
        }
    }

    /// Undoes [`Self::remove`].
    pub fn restore(&mut self, counted_as: CountedAs) {
        *self.0.entry(counted_as).or_default() += 1;
    }

    /// Takes one reaction out of its count.
    pub fn remove(&mut self, counted_as: &CountedAs) {
        match self.0.get_mut(counted_as) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.0.remove(counted_as);
            }
        }
    }

    /// Returns the number of all reactions, including removed ones.
    #[must_use]
    pub fn total(&self) -> usize {
        self.0.values().map(|count| *count as usize).sum()
    }

    /// Returns whether no reaction is counted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether one of the reactions is encrypted.
    #[must_use]
    pub fn has_encrypted(&self) -> bool {
        self.0.contains_key(&CountedAs::Encrypted)
    }

    /// Returns each text with its count, highest first. The other texts come last, under an empty one.
    #[must_use]
    pub fn by_text(&self) -> Vec<(&str, u32)> {
        let mut counts = Vec::new();
        for (counted_as, count) in &self.0 {
            match counted_as {
                CountedAs::Text(text) => counts.push((text.as_str(), *count)),
                CountedAs::OtherText => counts.push(("", *count)),
                CountedAs::Removed | CountedAs::Encrypted => {}
            }
        }
        counts.sort_by_key(|(text, count)| (text.is_empty(), std::cmp::Reverse(*count)));
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_beyond_the_limit_share_a_count_and_the_others_stay_exact() {
        let mut counts = ReactionCounts::default();
        let mut counted = Vec::new();
        for number in 0..=TEXTS_MAX {
            counted.push(counts.add(Some(number.to_string())));
        }
        assert_eq!(counted[TEXTS_MAX], CountedAs::OtherText);
        assert_eq!(counts.add(Some("7".to_owned())), counted[7]);
        assert_eq!(counts.add(Some(String::new())), CountedAs::Removed);

        counts.remove(&counted[0]);
        assert_eq!(counts.add(Some(TEXTS_MAX.to_string())), CountedAs::OtherText);
        let by_text = counts.by_text();
        assert_eq!((by_text[0], by_text[TEXTS_MAX - 1]), (("7", 2), ("", 2)));
        assert_eq!(counts.total(), TEXTS_MAX + 3);
    }
}
