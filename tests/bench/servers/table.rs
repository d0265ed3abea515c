//! Tables, in Markdown or in aligned plain text.

/// A table of text cells, whose first row is the header.
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table whose column names are separated by ` | `.
    pub fn new(header: &str) -> Self {
        let header = header.split(" | ").map(String::from).collect();
        Self { rows: vec![header] }
    }

    pub fn add_row(&mut self, cells: Vec<String>) {
        self.rows.push(cells);
    }

    pub fn markdown(&self) -> String {
        let mut text = String::new();
        for (index, row) in self.rows.iter().enumerate() {
            text += &format!("| {} |\n", row.join(" | "));
            if index == 0 {
                text += &format!("{}|\n", "|---".repeat(row.len()));
            }
        }
        text
    }

    /// Formats the table as plain text, with the first column left-aligned and the others right-aligned.
    pub fn text(&self) -> String {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column: usize| {
            let cells = self.rows.iter().filter_map(|row| row.get(column));
            cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..columns).map(width).collect();
        let mut text = String::new();
        for row in &self.rows {
            let cells = row.iter().zip(&widths).enumerate();
            let cells = cells.map(|(i, (cell, &width))| match i {
                0 => format!("{cell:<width$}"),
                _ => format!("{cell:>width$}"),
            });
            let line = cells.collect::<Vec<_>>().join("  ");
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}
