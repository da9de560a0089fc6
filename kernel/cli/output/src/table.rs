//! Tables in kubectl's style: no borders, three spaces between columns, upper-case headers.
use crate::terminal::{Color, paint};

/// A table that is printed in parts. Column widths only grow, so that later rows align with earlier ones.
#[derive(Clone, Debug, Default)]
pub struct Table {
    headers: Vec<String>,
    rows: Vec<Vec<String>>,
    widths: Vec<usize>,
    colours: bool,
}

impl Table {
    pub fn new(headers: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Table {
            headers: headers.into_iter().map(Into::into).collect(),
            ..Table::default()
        }
    }

    #[must_use]
    pub fn coloured(mut self, colours: bool) -> Self {
        self.colours = colours;
        self
    }

    /// Adds a column at the end.
    #[must_use]
    pub fn with(mut self, header: &str) -> Self {
        self.headers.push(header.to_owned());
        self
    }

    pub fn row(&mut self, cells: impl IntoIterator<Item = impl Into<String>>) {
        // Replaces line breaks and escape sequences, which could move the terminal's cursor.
        let plain = |cell: String| cell.replace(|c: char| c.is_control(), " ");
        self.rows
            .push(cells.into_iter().map(|cell| plain(cell.into())).collect());
    }

    pub fn headers(&self) -> &[String] {
        &self.headers
    }

    /// Removes and returns the rows.
    pub fn take_rows(&mut self) -> Vec<Vec<String>> {
        std::mem::take(&mut self.rows)
    }

    /// Makes room in the first column of a new table for cells of later rows. Characters.
    pub fn widen_first(&mut self, width: usize) {
        self.widths = vec![width];
    }

    /// Formats and removes the rows that were added since the last call.
    pub fn to_text(&mut self, headers: bool) -> String {
        let rows = self.take_rows();
        let head = headers.then(|| self.headers.clone());
        let count = self.headers.len().max(rows.iter().map(Vec::len).max().unwrap_or(0));
        self.widths.resize(count, 0);
        for row in head.iter().chain(&rows) {
            for (width, cell) in self.widths.iter_mut().zip(row) {
                *width = (*width).max(cell.chars().count());
            }
        }
        let mut out = String::new();
        if let Some(head) = &head {
            self.line(head, false, &mut out);
        }
        rows.iter().for_each(|row| self.line(row, self.colours, &mut out));
        out
    }

    fn line(&self, cells: &[String], colours: bool, out: &mut String) {
        let last = cells.iter().rposition(|cell| !cell.is_empty()).unwrap_or(0);
        for (index, cell) in cells.iter().enumerate().take(last + 1) {
            let shown = match self.headers.get(index) {
                Some(header) if colours => paint(tone(header, cell), cell),
                _ => cell.clone(),
            };
            out.push_str(&shown);
            if index < last {
                let room = self.widths[index].saturating_sub(cell.chars().count()) + 3;
                out.extend(std::iter::repeat_n(' ', room));
            }
        }
        out.push('\n');
    }
}

/// Returns the colour of a cell.
fn tone(header: &str, cell: &str) -> Color {
    match header {
        "STATUS" | "PHASE" | "MODE" => {
            let first = cell.split(',').next().unwrap_or_default();
            match first {
                "Running" | "Ready" | "Active" | "Complete" | "Completed" | "Succeeded" | "ok" => Color::Good,
                "Pending" | "ContainerCreating" | "Terminating" | "Shadow" | "Suspended" | "PodInitializing" => {
                    Color::Doubtful
                }
                "Standby" | "LastGood" | "<none>" | "" => Color::Plain,
                _ if first.starts_with("Init:") && first.contains('/') => Color::Doubtful,
                _ => Color::Bad,
            }
        }
        "READY" => match cell.split_once('/') {
            Some((ready, wanted)) if ready != wanted => Color::Doubtful,
            _ => Color::Plain,
        },
        "TYPE" if cell == "Warning" => Color::Doubtful,
        "AGE" | "LAST SEEN" => Color::Dim,
        _ => Color::Plain,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_stand_under_each_other_and_widths_only_grow() {
        let mut table = Table::new(["NAME", "READY", "AGE"]);
        table.row(["a-long-name", "1/1", "5s"]);
        assert_eq!(
            table.to_text(true),
            "NAME          READY   AGE\na-long-name   1/1     5s\n"
        );
        table.row(["b", "0/1", ""]);
        assert_eq!(table.to_text(false), "b             0/1\n");
    }

    #[test]
    fn colours_do_not_shift_columns() {
        let mut table = Table::new(["STATUS", "AGE"]).coloured(true);
        table.row(["Running", "5s"]);
        let text = table.to_text(true);
        assert!(text.contains("\u{1b}[32mRunning\u{1b}[0m   "), "{text:?}");
    }
}
