//! Aligned text tables, coloured if standard output is a terminal.

use std::io::IsTerminal;

use tabled::builder::Builder;
use tabled::settings::object::Columns;
use tabled::settings::{Alignment, Color, Padding, Style};

/// Maps severities to terminal colours, if colour is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Palette {
    is_enabled: bool,
}

impl Palette {
    #[cfg(test)]
    pub const OFF: Self = Self { is_enabled: false };

    /// Enables colour if standard output is a terminal and `NO_COLOR` is unset or empty.
    pub fn for_stdout() -> Self {
        let no_color = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        Self {
            is_enabled: std::io::stdout().is_terminal() && !no_color,
        }
    }

    /// Returns `text` in the colour for `severity`.
    pub fn text(self, text: &str, severity: Severity) -> String {
        self.color(severity)
            .map_or_else(|| text.to_owned(), |color| color.colorize(text))
    }

    fn color(self, severity: Severity) -> Option<Color> {
        let code = match severity {
            Severity::Plain => return None,
            Severity::Good => 32,
            Severity::Warn => 33,
            Severity::Bad => 31,
            Severity::Faint => 2,
        };
        self.is_enabled
            .then(|| Color::new(format!("\x1b[{code}m"), "\x1b[0m"))
    }
}

/// The severity of a piece of output, which selects its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Neutral text, without colour.
    Plain,
    /// A healthy state, in green.
    Good,
    /// Work in progress or a pending action, in yellow.
    Warn,
    /// A failure, in red.
    Bad,
    /// Secondary text such as headers, dimmed.
    Faint,
}

#[derive(Clone, Debug)]
pub struct Cell {
    text: String,
    severity: Severity,
}

impl Cell {
    pub fn new(text: impl ToString, severity: Severity) -> Self {
        Self {
            text: text.to_string(),
            severity,
        }
    }
}

/// Returns an uncoloured cell.
pub fn plain(text: impl ToString) -> Cell {
    Cell::new(text, Severity::Plain)
}

/// A text table. Every row has one cell per column.
pub struct Table {
    is_numeric: Vec<bool>,
    /// The first row is the header.
    rows: Vec<Vec<Cell>>,
}

impl Table {
    /// Creates a table with these headers. A leading `#` marks a numeric column, which is right-aligned.
    pub fn new(columns: &[&'static str]) -> Self {
        let header = |name: &&str| Cell::new(name.trim_start_matches('#'), Severity::Faint);
        Self {
            is_numeric: columns.iter().map(|name| name.starts_with('#')).collect(),
            rows: vec![columns.iter().map(header).collect()],
        }
    }

    pub fn add_row(&mut self, cells: Vec<Cell>) {
        debug_assert_eq!(cells.len(), self.is_numeric.len());
        self.rows.push(cells);
    }

    /// Renders the table, without trailing whitespace.
    pub fn render(&self, palette: Palette) -> String {
        let rows = self.rows.iter();
        let texts = rows.map(|row| row.iter().map(|cell| &cell.text));
        let mut table = texts.collect::<Builder>().build();
        table.with(Style::empty()).with(Padding::new(0, 2, 0, 0));
        for column in (0..self.is_numeric.len()).filter(|&column| self.is_numeric[column]) {
            table.modify(Columns::one(column), Alignment::right());
        }
        for (row, cells) in self.rows.iter().enumerate() {
            for (column, cell) in cells.iter().enumerate() {
                let color = palette.color(cell.severity);
                if let Some(color) = color.filter(|_| !cell.text.is_empty()) {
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
    fn columns_are_aligned_without_trailing_whitespace() {
        let mut table = Table::new(&["node", "#copies", "state"]);
        table.add_row(vec![plain("ü"), plain(7), plain("active")]);
        table.add_row(vec![plain("longer"), plain(1234), plain("")]);
        assert_eq!(
            table.render(Palette::OFF),
            "node    copies  state\n\
             ü            7  active\n\
             longer    1234\n"
        );
    }

    #[test]
    fn colours_do_not_count_as_width() {
        let mut table = Table::new(&["a", "b"]);
        table.add_row(vec![Cell::new("x", Severity::Bad), plain("y")]);
        let text = table.render(Palette { is_enabled: true });
        assert!(text.ends_with("\x1b[31mx\x1b[0m  y\n"), "{text:?}");
    }
}
