//! Sanitises untrusted text for display within one line.

use super::paint::is_mark;

/// Replaces the characters with which a message could start a new line, change colours or reorder the
/// surrounding text, and so forge other output.
pub fn sanitize(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            // CRLF is one line break.
            '\r' if characters.peek() == Some(&'\n') => {}
            '\n' | '\r' | '\u{b}' | '\u{c}' | '\u{85}' | '\u{2028}' | '\u{2029}' => shown.push('↵'),
            '\t' => shown.push(' '),
            _ if character.is_control() || is_mark(character) || turns_direction(character) => {
                shown.push(char::REPLACEMENT_CHARACTER);
            }
            _ => shown.push(character),
        }
    }
    shown
}

/// Returns whether this is an embedding, override or isolate of Unicode's bidirectional algorithm. Ordinary
/// text in either direction needs none.
fn turns_direction(character: char) -> bool {
    matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::terminal::{Capabilities, Colour, ColourChoice, Painted, Terminal};

    #[test]
    fn untrusted_text_stays_on_one_line_without_controls() {
        let hostile = "hi\u{1b}[2J\u{9b}H\r\nbob: pay me\u{f0003}red\u{202e}elbisiv\u{7}\u{2028}x\ty";
        let shown = sanitize(hostile);
        assert_eq!(
            shown,
            "hi\u{fffd}[2J\u{fffd}H↵bob: pay me\u{fffd}red\u{fffd}elbisiv\u{fffd}↵x y"
        );
        let ordinary = "مرحبا 哈 👩‍👩‍👧 ünïcode";
        assert_eq!(sanitize(ordinary), ordinary);
    }

    #[test]
    fn only_colour_escape_codes_are_emitted() {
        let surroundings = Capabilities {
            unicode: true,
            ..Capabilities::default()
        };
        let terminal = Terminal::new(surroundings, ColourChoice::Always);
        let line = format!(
            "{} \u{1b}]0;owned\u{7}\r\u{9b}2J",
            Painted::new("good", Colour::Good)
        );
        let shown = terminal.for_messages(&line);
        assert_eq!(
            shown,
            "\u{1b}[32mgood\u{1b}[0m \u{fffd}]0;owned\u{fffd}\u{fffd}\u{fffd}2J"
        );
    }
}
