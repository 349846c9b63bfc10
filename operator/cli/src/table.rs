//! Tables in the style of `kubectl`: upper-case headings, two spaces between columns, no borders.

use crate::terminal::{Colour, Painted, plain, width};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Align {
    Left,
    Right,
}

/// Maximum line width, regardless of the terminal.
pub const WIDTH_MAX: usize = 110;

/// A table that is built row by row.
#[derive(Debug)]
pub struct Table {
    headings: Vec<(&'static str, Align)>,
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new(headings: &[(&'static str, Align)]) -> Self {
        Self {
            headings: headings.to_vec(),
            rows: Vec::new(),
        }
    }

    /// Adds a row. Missing cells are empty.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let mut cells: Vec<String> = cells.into_iter().collect();
        cells.resize(self.headings.len(), String::new());
        self.rows.push(cells);
    }

    /// Renders the table. The last column wraps, so that no line exceeds [`WIDTH_MAX`].
    pub fn lines(&self) -> Vec<String> {
        let widths: Vec<usize> = self
            .headings
            .iter()
            .enumerate()
            .map(|(index, (heading, _))| {
                let cells = self
                    .rows
                    .iter()
                    .filter_map(|row| row.get(index))
                    .map(|cell| width(cell));
                cells.chain([width(heading)]).max().unwrap_or(0)
            })
            .collect();
        let headings = self
            .headings
            .iter()
            .map(|(heading, _)| (*heading).to_owned())
            .collect::<Vec<_>>();
        let first = self.row_lines(&headings, &widths).concat();
        std::iter::once(Painted::new(first, Colour::Strong).to_string())
            .chain(self.rows.iter().flat_map(|row| self.row_lines(row, &widths)))
            .collect()
    }

    /// Renders a row, with further lines if its last cell wraps.
    fn row_lines(&self, cells: &[String], widths: &[usize]) -> Vec<String> {
        let mut line = String::new();
        let mut used = 0;
        let mut below = Vec::new();
        for (index, cell) in cells.iter().enumerate() {
            if index > 0 {
                line.push_str("  ");
                used += 2;
            }
            let last = index + 1 == cells.len();
            let mut parts = if last {
                folded(cell, WIDTH_MAX.saturating_sub(used))
            } else {
                vec![cell.clone()]
            }
            .into_iter();
            let cell = parts.next().unwrap_or_default();
            below.extend(parts.map(|part| format!("{:used$}{part}", "")));
            let padding = widths[index].saturating_sub(width(&cell));
            let right = self.headings[index].1 == Align::Right;
            if right {
                line.extend(std::iter::repeat_n(' ', padding));
            }
            line.push_str(&cell);
            if !right && !last {
                line.extend(std::iter::repeat_n(' ', padding));
            }
            used += widths[index];
        }
        std::iter::once(line.trim_end().to_owned()).chain(below).collect()
    }
}

/// Wraps the text to `columns` if needed. Wrapped text loses its colour marks, since a split pair would
/// colour the rest of the line.
fn folded(text: &str, columns: usize) -> Vec<String> {
    if width(text) <= columns {
        return vec![text.to_owned()];
    }
    let lines = wrap(&plain(text), columns);
    // A single word, such as an address or path, may be longer than a line.
    lines.iter().map(|line| cut(line, columns)).collect()
}

/// Truncates the text to `columns`, with an ellipsis.
pub fn cut(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }
    let mut shown = String::new();
    for character in plain(text).chars() {
        shown.push(character);
        if width(&shown) >= columns {
            shown.pop();
            break;
        }
    }
    shown.push('…');
    shown
}

/// Wraps the text to `columns` at word boundaries.
pub fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for word in text.split_whitespace() {
        if !line.is_empty() && width(&line) + 1 + width(word) > columns {
            lines.push(std::mem::take(&mut line));
        }
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    if !line.is_empty() {
        lines.push(line);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_align_right_and_text_left() {
        let mut table = Table::new(&[
            ("NODE", Align::Left),
            ("SESSIONS", Align::Right),
            ("NOTE", Align::Left),
        ]);
        table.row(["chat-0".into(), "5203".into(), String::new()]);
        table.row(["chat-10".into(), "7".into(), "control leader".into()]);
        let lines = table.lines();
        assert_eq!(lines[1], "chat-0       5203");
        assert_eq!(lines[2], "chat-10         7  control leader");
    }

    #[test]
    fn long_last_cell_wraps_within_width_limit() {
        let mut table = Table::new(&[("NODE", Align::Left), ("NOTE", Align::Left)]);
        let note = "very long ".repeat(20);
        let address = "x".repeat(200);
        for note in [&note, &address] {
            table.row([
                "chat-0".into(),
                Painted::new(note.as_str(), Colour::Bad).to_string(),
            ]);
        }
        let lines = table.lines();
        for line in &lines {
            assert!(width(line) <= WIDTH_MAX);
        }
        let [_, first, second, cut] = &lines[..] else {
            panic!("{lines:#?}")
        };
        assert_eq!(format!("{} {}", &first[8..], &second[8..]), note.trim_end());
        assert!(cut.ends_with('…'));
    }

    #[test]
    fn colour_marks_have_no_width() {
        let mut table = Table::new(&[("STATE", Align::Left), ("X", Align::Left)]);
        table.row([Painted::new("ok", Colour::Good).to_string(), "1".into()]);
        assert_eq!(width(&table.lines()[1]), "ok     1".len());
    }

    #[test]
    fn wide_and_combining_characters_count_by_their_columns() {
        let mut table = Table::new(&[("NAME", Align::Left), ("X", Align::Left)]);
        table.row(["李小龙".to_owned(), "1".into()]);
        table.row(["Zoe\u{308}".to_owned(), "2".into()]);
        assert_eq!(table.lines()[1..], ["李小龙  1", "Zoe\u{308}     2"]);
        assert_eq!(cut("李小龙", 5), "李小…");
        assert_eq!(cut("李小龙", 4), "李…");
    }

    #[test]
    fn wrapped_text_keeps_its_words() {
        let lines = wrap("one two three four", 9);
        assert_eq!(lines, ["one two", "three", "four"]);
    }
}
