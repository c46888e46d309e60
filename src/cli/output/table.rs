//! Tables. A pipe gets every column as it is. A terminal gets plain headings, no empty column, a
//! long reason once, and a layout that fits its width.

use super::one_line;
use super::width::{Overflow, width, words, wrap};
use std::fmt::Display;

/// The space between two columns.
const GAP: usize = 2;

/// Spare columns are dropped until the column that stays whole has this width, and room for its
/// longest word.
const WHOLE_WANTED: usize = 40;

/// Other columns are cut to leave the column that stays whole a width in this range.
const WHOLE_MIN: (usize, usize) = (16, 24);

/// The headings that a terminal shows instead of those that scripts know.
const PLAIN_HEADINGS: [(&str, &str); 14] = [
    ("CONTAINER_ID", "CONTAINER"),
    ("GUARDS", "ACCESS_RULES"),
    ("HOST", "NODE"),
    ("HOSTNAME", "NODE"),
    ("HOSTS", "NODES"),
    ("IDENTITY", "USER"),
    ("LAST_RENEWAL_AT", "RENEWED"),
    ("NOT_AFTER", "EXPIRES"),
    ("APPLIED_AT", "APPLIED"),
    ("BLOCKS", "SUBNETS"),
    ("PAYLOAD", "DETAILS"),
    ("REPLICA_ID", "REPLICA"),
    ("SUFFRAGE", "VOTER"),
    ("TS", "TIME"),
];

/// The columns in which a long cell that equals the one above is not repeated.
const REASONS: [&str; 4] = ["REASON", "PROBLEM", "ERROR", "LAST_ERROR"];

/// The width from which such a cell counts as long.
const REASON_LONG: usize = 30;

/// A table: headings in capitals, two spaces between columns, `-` for empty cells.
#[derive(Debug)]
pub struct Table<'a, T> {
    items: &'a [T],
    layout: Layout,
}

/// The part of a table that does not depend on the type of its items.
#[derive(Clone, Debug, Default)]
struct Layout {
    /// Each column is its heading, then one cell for each item.
    columns: Vec<Vec<String>>,
    /// The headings that this table has on a terminal, before [`PLAIN_HEADINGS`].
    renamed: Vec<(&'static str, &'static str)>,
    piped_only: &'static [&'static str],
    spare: Vec<&'static str>,
    whole: Option<&'static str>,
}

impl<'a, T> Table<'a, T> {
    pub fn of(items: &'a [T]) -> Self {
        Table { items, layout: Layout::default() }
    }

    pub fn column<C: Display>(self, heading: &str, cell: impl Fn(&'a T) -> C) -> Self {
        self.optional(heading, |item| Some(cell(item)))
    }

    /// Adds a column in which some items have no value.
    pub(crate) fn optional<C: Display>(
        mut self,
        heading: &str,
        cell: impl Fn(&'a T) -> Option<C>,
    ) -> Self {
        let mut column = vec![heading.to_owned()];
        for item in self.items {
            let content = cell(item).map(|content| content.to_string());
            column.push(cell_text(content.unwrap_or_default()));
        }
        self.layout.columns.push(column);
        self
    }

    /// Gives a column another heading on a terminal.
    pub(crate) fn rename(mut self, heading: &'static str, plain: &'static str) -> Self {
        self.layout.renamed.push((heading, plain));
        self
    }

    /// Names the columns that no terminal shows.
    pub(crate) fn piped_only(mut self, headings: &'static [&'static str]) -> Self {
        self.layout.piped_only = headings;
        self
    }

    /// Names the columns that a narrow terminal loses, in that order.
    pub(crate) fn spare(mut self, headings: &'static [&'static str]) -> Self {
        self.layout.spare = headings.to_vec();
        self
    }

    /// Names the column that is never cut. By default it is the last one.
    pub fn whole(mut self, heading: &'static str) -> Self {
        self.layout.whole = Some(heading);
        self
    }

    /// Renders the table for a terminal of `limit` columns, or else with one line for each item.
    /// It drops spare columns, then wraps cells between words, and only then cuts words.
    pub fn fit(&self, limit: Option<usize>) -> String {
        match limit {
            Some(limit) => render(&self.layout.for_terminal().fit(limit)),
            None => render(&self.layout.fit(usize::MAX)),
        }
    }
}

fn cell_text(text: String) -> String {
    match text.chars().next() {
        None => "-".to_owned(),
        // Only a coloured state starts with an escape code.
        Some('\u{1b}') => text,
        Some(_) => one_line(&text),
    }
}

/// A column with its place in the terminal.
struct Column<'a> {
    cells: &'a [String],
    width: usize,
    /// The width of the longest word.
    word: usize,
    overflow: Overflow,
}

impl Layout {
    fn for_terminal(&self) -> Layout {
        let mut layout = self.clone();
        let is_empty = |cells: &[String]| !cells.is_empty() && cells.iter().all(|cell| cell == "-");
        layout.columns.retain(|column| {
            !self.piped_only.contains(&column[0].as_str()) && !is_empty(&column[1..])
        });
        for column in &mut layout.columns {
            if REASONS.contains(&column[0].as_str()) {
                omit_repeats(&mut column[1..]);
            }
            column[0] = self.plain_heading(&column[0]).to_owned();
        }
        layout.spare = self.spare.iter().map(|heading| self.plain_heading(heading)).collect();
        layout.whole = self.whole.map(|heading| self.plain_heading(heading));
        layout
    }

    fn plain_heading<'h>(&self, heading: &'h str) -> &'h str {
        let mut known = self.renamed.iter().chain(&PLAIN_HEADINGS);
        known.find(|(piped, _)| *piped == heading).map_or(heading, |(_, plain)| *plain)
    }

    fn fit(&self, limit: usize) -> Vec<Column<'_>> {
        let whole = self.whole.or(self.columns.last().map(|cells| cells[0].as_str()));
        let mut columns: Vec<_> =
            self.columns.iter().map(|cells| Column::new(cells, whole)).collect();
        for spare in &self.spare {
            let wanted = |column: &Column<'_>| match column.overflow {
                Overflow::Break => column.width.min(WHOLE_WANTED.max(column.word)),
                Overflow::Cut => column.width,
            };
            if total(columns.iter().map(wanted)) > limit {
                columns.retain(|column| column.cells[0] != *spare);
            }
        }
        let floor = |column: &Column<'_>, otherwise: usize| match column.overflow {
            Overflow::Break => column.word.clamp(WHOLE_MIN.0, WHOLE_MIN.1),
            Overflow::Cut => otherwise,
        };
        shrink(&mut columns, limit, |_, column| floor(column, 0).max(column.word));
        // The first column names the row, so it is cut after the others.
        shrink(&mut columns, limit, |at, column| {
            floor(column, if at == 0 { column.word } else { column.cells[0].len().max(8) })
        });
        shrink(&mut columns, limit, |_, _| 2);
        columns
    }
}

impl<'a> Column<'a> {
    fn new(cells: &'a [String], whole: Option<&str>) -> Column<'a> {
        let words = cells.iter().flat_map(|cell| words(cell)).map(|word| width(word.trim_end()));
        Column {
            cells,
            width: cells.iter().map(|cell| width(cell)).max().unwrap_or_default(),
            word: words.max().unwrap_or_default(),
            overflow: if whole == Some(&cells[0]) { Overflow::Break } else { Overflow::Cut },
        }
    }
}

fn omit_repeats(cells: &mut [String]) {
    for row in (1..cells.len()).rev() {
        if cells[row] == cells[row - 1] && width(&cells[row]) >= REASON_LONG {
            "(same as above)".clone_into(&mut cells[row]);
        }
    }
}

fn total(widths: impl Iterator<Item = usize>) -> usize {
    widths.map(|width| width + GAP).sum::<usize>().saturating_sub(GAP)
}

/// Narrows the widest column that is above its floor, until all fit.
fn shrink(columns: &mut [Column<'_>], limit: usize, floor: impl Fn(usize, &Column<'_>) -> usize) {
    for _ in limit..total(columns.iter().map(|column| column.width)) {
        let above =
            columns.iter_mut().enumerate().filter(|(at, column)| column.width > floor(*at, column));
        let Some((_, widest)) = above.max_by_key(|(_, column)| column.width) else { return };
        widest.width -= 1;
    }
}

fn render(columns: &[Column<'_>]) -> String {
    let mut text = String::new();
    for row in 0..columns.first().map_or(0, |column| column.cells.len()) {
        let cells =
            columns.iter().map(|column| wrap(&column.cells[row], column.width, column.overflow));
        let cells: Vec<Vec<String>> = cells.collect();
        for at in 0..cells.iter().map(Vec::len).max().unwrap_or_default() {
            let mut line = String::new();
            for (lines, column) in cells.iter().zip(columns) {
                let part = lines.get(at).map_or("", String::as_str);
                line.push_str(part);
                line.push_str(&" ".repeat((column.width + GAP).saturating_sub(width(part))));
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_line_up_and_hold_no_control_characters() {
        let items = [("shop-web-0", "\u{1b}[32mRUNNING\u{1b}[0m"), ("a\r\nb\u{1b}[2J", "")];
        let table = Table::of(&items).column("NAME", |row| row.0).column("STATE", |row| row.1);
        let wanted = "NAME        STATE\nshop-web-0  \u{1b}[32mRUNNING\u{1b}[0m\na b [2J     -\n";
        assert_eq!(table.fit(None), wanted);
    }

    fn replicas(limit: usize) -> String {
        let reason = "start_timeout: the health check did not pass";
        let items = [["shop-web-0", "0123456789ab", "example.com/shop/web:1.2", reason]];
        Table::of(&items)
            .column("ID", |row| row[0])
            .column("CONTAINER", |row| row[1])
            .column("IMAGE", |row| row[2])
            .column("REASON", |row| row[3])
            .spare(&["CONTAINER"])
            .fit(Some(limit))
    }

    #[test]
    fn a_narrow_table_drops_then_wraps_then_cuts() {
        let tables = [96, 82, 60, 44].map(replicas).concat();
        let wanted = "\
ID          CONTAINER     IMAGE                     REASON
shop-web-0  0123456789ab  example.com/shop/web:1.2  start_timeout: the health check did not pass
ID          IMAGE                     REASON
shop-web-0  example.com/shop/web:1.2  start_timeout: the health check did not pass
ID          IMAGE                     REASON
shop-web-0  example.com/shop/web:1.2  start_timeout: the
                                      health check did not
                                      pass
ID          IMAGE           REASON
shop-web-0  exampl…web:1.2  start_timeout:
                            the health check
                            did not pass
";
        assert_eq!(tables, wanted);
    }

    #[test]
    fn a_table_fits_every_terminal() {
        for limit in 10..100 {
            let table = replicas(limit);
            assert!(table.lines().all(|line| width(line) <= limit), "{limit}:\n{table}");
        }
    }

    #[test]
    fn only_a_terminal_gets_plain_headings_fewer_columns_and_a_long_reason_once() {
        let table = Table::of(&["a", "b"])
            .column("HOST", |host| host)
            .column("TERM", |_| 7)
            .column("LABELS", |_| "")
            .column("REASON", |_| "the registry did not answer in time")
            .piped_only(&["TERM"]);
        assert_eq!(
            table.fit(Some(100)),
            "NODE  REASON\na     the registry did not answer in time\nb     (same as above)\n"
        );
        assert!(table.fit(None).starts_with("HOST  TERM  LABELS  REASON\n"));
        assert_eq!(table.fit(None).matches("registry").count(), 2);
    }

    #[test]
    fn a_spare_column_goes_before_a_word_is_broken() {
        let url = "s3://acme-backups/jaco?endpoint=https://s3.eu-central-1.example.com";
        let table = Table::of(&["offsite"])
            .column("USED_BY", |_| "storefront/postgres")
            .column("URL", |_| url)
            .spare(&["USED_BY"]);
        assert_eq!(table.fit(Some(80)), format!("URL\n{url}\n"));
    }
}
