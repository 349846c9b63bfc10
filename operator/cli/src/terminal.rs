//! Terminal output: streams, colour and glyphs.
//!
//! Results go to standard output, progress and messages to standard error. Colour is off without a terminal,
//! and with `NO_COLOR`, `TERM=dumb` or `--color=never`. In a locale that is not UTF-8, all output is ASCII.
//! Colour and glyphs never carry information that the text lacks.
//!
//! Lines may contain untrusted text, so control characters are replaced. Only this module emits escape codes.

mod glyphs;
mod others;
mod paint;

pub use others::sanitize;
pub use paint::{Colour, Painted, plain, width};

use std::io::{self, IsTerminal, Write};

/// When to use colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum ColourChoice {
    /// Only on terminals that support colour.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// The terminal's capabilities. They are captured once, so that tests can inject others.
#[derive(Debug, Clone, Default)]
pub struct Capabilities {
    /// Standard output is a terminal.
    pub output_is_terminal: bool,
    /// Standard error is a terminal.
    pub error_is_terminal: bool,
    /// `NO_COLOR` is set and not empty.
    pub no_colour: bool,
    /// `TERM` is `dumb` or not set.
    pub dumb: bool,
    /// The locale is UTF-8.
    pub unicode: bool,
}

impl Capabilities {
    /// Detects them from the process's streams and environment.
    pub fn of_process() -> Self {
        let variable = |name: &str| std::env::var(name).unwrap_or_default();
        // The first that is set decides, as in setlocale(3).
        let locale = ["LC_ALL", "LC_CTYPE", "LANG"]
            .iter()
            .map(|name| variable(name))
            .find(|value| !value.is_empty());
        let locale = locale.unwrap_or_default().to_ascii_lowercase();
        let term = variable("TERM");
        Self {
            output_is_terminal: io::stdout().is_terminal(),
            error_is_terminal: io::stderr().is_terminal(),
            no_colour: !variable("NO_COLOR").is_empty(),
            dumb: term.is_empty() || term == "dumb",
            unicode: locale.contains("utf-8") || locale.contains("utf8"),
        }
    }
}

/// Standard output and standard error, with their capabilities.
#[derive(Debug, Clone)]
pub struct Terminal {
    surroundings: Capabilities,
    colour: ColourChoice,
}

impl Terminal {
    pub fn new(surroundings: Capabilities, colour: ColourChoice) -> Self {
        Self { surroundings, colour }
    }

    /// Writes a line to standard output. A closed pipe is ignored.
    pub fn result(&self, line: impl AsRef<str>) {
        let coloured = self.coloured(self.surroundings.output_is_terminal);
        write_line(&mut io::stdout().lock(), &self.render(line.as_ref(), coloured));
    }

    /// Writes a line to standard error.
    pub fn message(&self, line: impl AsRef<str>) {
        let coloured = self.coloured(self.surroundings.error_is_terminal);
        write_line(&mut io::stderr().lock(), &self.render(line.as_ref(), coloured));
    }

    /// Writes machine-readable data unchanged, except for escaping on an ASCII-only terminal.
    pub fn data(&self, text: &str) {
        let text = if self.surroundings.unicode {
            text.to_owned()
        } else {
            glyphs::escape_json(text)
        };
        write_line(&mut io::stdout().lock(), text.trim_end_matches('\n'));
    }

    /// Returns whether a line on standard error can be redrawn, as for a spinner.
    pub fn can_redraw(&self) -> bool {
        self.surroundings.error_is_terminal && !self.surroundings.dumb
    }

    /// Returns whether the user can answer a prompt.
    pub fn can_ask(&self) -> bool {
        self.surroundings.error_is_terminal && io::stdin().is_terminal()
    }

    /// Returns whether standard output is a terminal that supports escape codes.
    pub fn can_watch(&self) -> bool {
        self.surroundings.output_is_terminal && !self.surroundings.dumb
    }

    /// Switches to the alternate screen until the guard is dropped.
    pub fn alternate_screen(&self) -> AlternateScreen {
        let _ = write!(io::stdout(), "\u{1b}[?1049h\u{1b}[?25l").and_then(|()| io::stdout().flush());
        AlternateScreen
    }

    /// Draws a whole screen, clipped to the terminal's size.
    pub fn draw(&self, lines: &[String]) {
        let (columns, rows) = size();
        let mut text = String::from("\u{1b}[H");
        let coloured = self.coloured(true);
        for line in lines.iter().take(rows.saturating_sub(1)) {
            text.push_str(&self.render(&crate::table::cut(line, columns), coloured));
            text.push_str("\u{1b}[K\r\n");
        }
        if lines.len() >= rows {
            let hidden = format!("… {} more", lines.len() + 1 - rows);
            text.push_str(&self.render(&hidden, false));
        }
        text.push_str("\u{1b}[J");
        let _ = write!(io::stdout(), "{text}").and_then(|()| io::stdout().flush());
    }

    /// Erases the line that was just typed, so that it can be reprinted with its state. A line that wrapped
    /// is kept, because its layout is unknown.
    pub fn erase_typed(&self, line: &str) {
        let (columns, _) = size();
        if self.can_watch() && io::stdin().is_terminal() && width(line) < columns {
            let _ = write!(io::stdout(), "\u{1b}[1A\r\u{1b}[2K").and_then(|()| io::stdout().flush());
        }
    }

    /// Returns whether non-ASCII characters can be shown.
    pub fn unicode(&self) -> bool {
        self.surroundings.unicode
    }

    /// Renders text for standard error.
    pub fn for_messages(&self, text: &str) -> String {
        self.render(text, self.coloured(self.surroundings.error_is_terminal))
    }

    fn coloured(&self, stream_is_terminal: bool) -> bool {
        match self.colour {
            ColourChoice::Always => true,
            ColourChoice::Never => false,
            ColourChoice::Auto => {
                stream_is_terminal && !self.surroundings.no_colour && !self.surroundings.dumb
            }
        }
    }

    fn render(&self, text: &str, coloured: bool) -> String {
        let painted = paint::render(text, coloured);
        if self.surroundings.unicode {
            painted
        } else {
            glyphs::to_ascii(&painted)
        }
    }
}

/// Restores the normal screen when dropped.
#[derive(Debug)]
pub struct AlternateScreen;

impl Drop for AlternateScreen {
    fn drop(&mut self) {
        let _ = write!(io::stdout(), "\u{1b}[?25h\u{1b}[?1049l").and_then(|()| io::stdout().flush());
    }
}

/// Returns the terminal's columns and rows.
fn size() -> (usize, usize) {
    const USUAL: (usize, usize) = (80, 24);
    let (rows, columns) = console::Term::stdout().size();
    if rows == 0 || columns == 0 {
        USUAL
    } else {
        (columns.into(), rows.into())
    }
}

fn write_line(stream: &mut impl Write, line: &str) {
    // A closed pipe only means that the reader has finished.
    let _ = writeln!(stream, "{line}").and_then(|()| stream.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    fn terminal(surroundings: Capabilities, colour: ColourChoice) -> Terminal {
        Terminal::new(surroundings, colour)
    }

    fn on_terminal() -> Capabilities {
        Capabilities {
            output_is_terminal: true,
            error_is_terminal: true,
            unicode: true,
            ..Capabilities::default()
        }
    }

    #[test]
    fn colour_needs_capable_terminal_and_no_opt_out() {
        let text = Painted::new("serving", Colour::Good).to_string();
        let shown = |surroundings, choice| terminal(surroundings, choice).for_messages(&text);
        assert!(shown(on_terminal(), ColourChoice::Auto).contains('\u{1b}'));
        assert_eq!(shown(on_terminal(), ColourChoice::Never), "serving");
        assert_eq!(
            shown(
                Capabilities {
                    no_colour: true,
                    ..on_terminal()
                },
                ColourChoice::Auto
            ),
            "serving"
        );
        assert_eq!(
            shown(
                Capabilities {
                    dumb: true,
                    ..on_terminal()
                },
                ColourChoice::Auto
            ),
            "serving"
        );
        let piped = Capabilities {
            error_is_terminal: false,
            ..on_terminal()
        };
        assert_eq!(shown(piped.clone(), ColourChoice::Auto), "serving");
        assert!(shown(piped, ColourChoice::Always).contains('\u{1b}'));
    }

    #[test]
    fn without_unicode_only_ascii_is_written() {
        let plain = Capabilities {
            unicode: false,
            ..on_terminal()
        };
        let shown = terminal(plain, ColourChoice::Never).for_messages("✔ replicas 3 → 5 … “x” · – é");
        assert!(shown.is_ascii(), "{shown}");
        assert!(shown.contains("3 -> 5"));
    }
}
