//! Tables in columns, in colour where the output is a terminal.

use std::io::IsTerminal;

use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Color, Padding, Style};

/// Whether to colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Paint {
    is_on: bool,
}

impl Paint {
    /// No colours.
    #[cfg(test)]
    pub const OFF: Self = Self { is_on: false };

    /// Colours where the output is a terminal, and the environment does not forbid them.
    pub fn for_stdout() -> Self {
        let unwanted = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        Self {
            is_on: std::io::stdout().is_terminal() && !unwanted,
        }
    }

    /// The text in its tone.
    pub fn text(self, text: &str, tone: Tone) -> String {
        self.color(tone)
            .map_or_else(|| text.to_owned(), |color| color.colorize(text))
    }

    fn color(self, tone: Tone) -> Option<Color> {
        let code = match tone {
            Tone::Plain => return None,
            Tone::Good => 32,
            Tone::Warn => 33,
            Tone::Bad => 31,
            Tone::Faint => 2,
        };
        self.is_on
            .then(|| Color::new(format!("\x1b[{code}m"), "\x1b[0m"))
    }
}

/// What a text is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    /// Nothing in particular.
    Plain,
    /// All is well.
    Good,
    /// Something is under way, or to be done.
    Warn,
    /// Something is wrong.
    Bad,
    /// Not what one looks for.
    Faint,
}

/// A text in a table.
#[derive(Clone, Debug)]
pub struct Cell {
    text: String,
    tone: Tone,
}

impl Cell {
    /// A text in a tone.
    pub fn new(text: impl ToString, tone: Tone) -> Self {
        Self {
            text: text.to_string(),
            tone,
        }
    }
}

/// Text without a tone.
pub fn plain(text: impl ToString) -> Cell {
    Cell::new(text, Tone::Plain)
}

/// Columns, and rows of as many cells.
pub struct Table {
    is_number: Vec<bool>,
    /// The first is the header.
    rows: Vec<Vec<Cell>>,
}

impl Table {
    /// A table of these columns. A `#` before a name marks a column of numbers, which is aligned right.
    pub fn new(columns: &[&'static str]) -> Self {
        let head = |name: &&str| Cell::new(name.trim_start_matches('#'), Tone::Faint);
        Self {
            is_number: columns.iter().map(|name| name.starts_with('#')).collect(),
            rows: vec![columns.iter().map(head).collect()],
        }
    }

    /// Adds a row.
    pub fn row(&mut self, cells: Vec<Cell>) {
        debug_assert_eq!(cells.len(), self.is_number.len());
        self.rows.push(cells);
    }

    /// The table, line by line.
    pub fn text(&self, paint: Paint) -> String {
        let texts = self
            .rows
            .iter()
            .map(|row| row.iter().map(|cell| &cell.text));
        let mut table = texts.collect::<Builder>().build();
        table.with(Style::empty()).with(Padding::new(0, 2, 0, 0));
        for (column, _) in self.is_number.iter().enumerate().filter(|(_, is)| **is) {
            table.modify(Columns::one(column), Alignment::right());
        }
        for (row, cells) in self.rows.iter().enumerate() {
            for (column, cell) in cells.iter().enumerate() {
                if let Some(color) = paint.color(cell.tone).filter(|_| !cell.text.is_empty()) {
                    table.modify((row, column), color);
                }
            }
        }
        let text = table.to_string();
        text.lines()
            .flat_map(|line| [line.trim_end(), "\n"])
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned_and_lines_end_without_blanks() {
        let mut table = Table::new(&["node", "#copies", "state"]);
        table.row(vec![plain("ü"), plain(7), plain("active")]);
        table.row(vec![plain("longer"), plain(1234), plain("")]);
        assert_eq!(
            table.text(Paint::OFF),
            "node    copies  state\n\
             ü            7  active\n\
             longer    1234\n"
        );
    }

    #[test]
    fn colours_do_not_count_as_width() {
        let mut table = Table::new(&["a", "b"]);
        table.row(vec![Cell::new("x", Tone::Bad), plain("y")]);
        let text = table.text(Paint { is_on: true });
        assert!(text.ends_with("\x1b[31mx\x1b[0m  y\n"), "{text:?}");
    }
}
