//! Semantic colours. Text carries private-use marks until it is written, so that widths can ignore them and
//! one place decides whether they become escape codes.

use std::fmt;
use unicode_width::UnicodeWidthStr;

/// The meaning of a piece of text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Colour {
    Good,
    /// In progress, or a warning.
    Caution,
    Bad,
    /// Secondary information.
    Quiet,
    /// A heading, or emphasis.
    Strong,
}

/// Private-use characters, which the CLI's own text never contains. They are dropped or replaced on output.
const MARKS: [(Colour, char, &str); 5] = [
    (Colour::Good, '\u{f0001}', "\u{1b}[32m"),
    (Colour::Caution, '\u{f0002}', "\u{1b}[33m"),
    (Colour::Bad, '\u{f0003}', "\u{1b}[31m"),
    (Colour::Quiet, '\u{f0004}', "\u{1b}[2m"),
    (Colour::Strong, '\u{f0005}', "\u{1b}[1m"),
];
const END: char = '\u{f0006}';
const END_ESCAPE: &str = "\u{1b}[0m";

/// Text with a semantic colour.
#[derive(Debug, Clone)]
pub struct Painted {
    text: String,
    colour: Colour,
}

impl Painted {
    pub fn new(text: impl Into<String>, colour: Colour) -> Self {
        Self {
            text: text.into(),
            colour,
        }
    }
}

impl fmt::Display for Painted {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = MARKS
            .iter()
            .find(|(colour, ..)| *colour == self.colour)
            .map_or(END, |(_, mark, _)| *mark);
        write!(formatter, "{mark}{}{END}", self.text)
    }
}

/// Converts the marks to escape codes or removes them, and replaces all other control characters.
pub(super) fn render(text: &str, coloured: bool) -> String {
    let mut shown = String::with_capacity(text.len());
    for character in text.chars() {
        let escape = if character == END {
            Some(END_ESCAPE)
        } else {
            MARKS
                .iter()
                .find(|(_, mark, _)| *mark == character)
                .map(|(_, _, escape)| *escape)
        };
        match escape {
            Some(escape) if coloured => shown.push_str(escape),
            Some(_) => {}
            None if is_command(character) => shown.push(char::REPLACEMENT_CHARACTER),
            None => shown.push(character),
        }
    }
    shown
}

/// Returns the text's width in columns, ignoring the marks.
pub fn width(text: &str) -> usize {
    text.split(is_mark).map(UnicodeWidthStr::width).sum()
}

/// Returns the text without the marks.
pub fn plain(text: &str) -> String {
    text.replace(is_mark, "")
}

/// Returns whether this is a control character other than a line break or tab, which the CLI's own output
/// uses.
fn is_command(character: char) -> bool {
    character.is_control() && !matches!(character, '\n' | '\t')
}

pub(super) fn is_mark(character: char) -> bool {
    character == END || MARKS.iter().any(|(_, mark, _)| *mark == character)
}
