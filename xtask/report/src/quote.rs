//! Keeps the figures that other pages quote equal to those on the page of measurements.
//!
//! A quote is a link to a section, whose title names a row and whose text is the value:
//! `[5.80 s](measurements.md#compare-services "time to running")`. The title
//! `"time to running; Docker Swarm"` selects the value of that peer.

/// The text of a quote whose row does not exist.
pub(crate) const MISSING: &str = "not measured";

/// The row and column that a quote refers to.
pub(crate) struct Quote<'a> {
    pub(crate) anchor: &'a str,
    pub(crate) figure: &'a str,
    pub(crate) peer: Option<&'a str>,
}

/// Returns `page` with the present value in each quote.
pub(crate) fn refresh(page: &str, measurements: &str) -> String {
    page.split_inclusive(')')
        .map(|text| refresh_last_link(text, measurements).unwrap_or_else(|| text.to_owned()))
        .collect()
}

/// Returns `None` unless `text` ends with a quote.
fn refresh_last_link(text: &str, measurements: &str) -> Option<String> {
    let (start, target) = text.strip_suffix(')')?.rsplit_once("](")?;
    let (before, _old_value) = start.rsplit_once('[')?;
    let value = Quote::parse(target)?.value(measurements).unwrap_or(MISSING);
    Some(format!("{before}[{value}]({target})"))
}

impl<'a> Quote<'a> {
    fn parse(target: &'a str) -> Option<Quote<'a>> {
        let (_, reference) = target.split_once("measurements.md#")?;
        let (anchor, title) = reference.strip_suffix('"')?.split_once(" \"")?;
        Some(match title.split_once("; ") {
            Some((figure, peer)) => Quote { anchor, figure, peer: Some(peer) },
            None => Quote { anchor, figure: title, peer: None },
        })
    }

    pub(crate) fn value<'page>(&self, measurements: &'page str) -> Option<&'page str> {
        let (_, section) = measurements
            .split("\n## ")
            .filter_map(|section| section.split_once('\n'))
            .find(|(heading, _)| letters_and_digits(heading) == letters_and_digits(self.anchor))?;
        section.lines().find_map(|row| self.value_in_row(row))
    }

    fn value_in_row<'page>(&self, row: &'page str) -> Option<&'page str> {
        let cells: Vec<&str> = row.strip_prefix("| ")?.split(" | ").collect();
        let &[figure, value, peer, peer_value, ..] = cells.as_slice() else { return None };
        if figure != self.figure {
            return None;
        }
        match self.peer {
            Some(wanted) => (wanted == peer).then_some(peer_value),
            None => Some(value),
        }
    }
}

/// Returns the part of a heading that its anchor has too.
fn letters_and_digits(text: &str) -> String {
    text.to_lowercase().chars().filter(char::is_ascii_alphanumeric).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEASUREMENTS: &str = "# Measurements\n\n\
        ## volumes, 1 GB\n\n\
        | restore | 6 s | restic | 4 s | 1.50 |  |  |\n\n\
        ## volumes, 10 GB\n\n\
        | restore | 30 s | restic | 35 s | 0.86 |  |  |\n\
        | restore | 30 s | tar \\| ssh | 20 s | 1.50 |  |  |\n";

    #[test]
    fn a_quote_gets_the_value_of_its_section_row_and_peer() {
        for (target, value) in [
            (r#"volumes-1-gb "restore""#, "6 s"),
            (r#"volumes-10-gb "restore""#, "30 s"),
            (r#"volumes-10-gb "restore; restic""#, "35 s"),
            (r#"volumes-10-gb "restore; tar \| ssh""#, "20 s"),
            (r#"volumes-1-gb "restore; tar \| ssh""#, MISSING),
            (r#"volumes-1-gb "backup""#, MISSING),
            (r#"images "restore""#, MISSING),
        ] {
            let page = |value: &str| format!("It (all) takes [{value}](measurements.md#{target}).");
            assert_eq!(refresh(&page("9 s"), MEASUREMENTS), page(value));
        }
    }

    #[test]
    fn other_links_are_kept() {
        let page = r#"[all](measurements.md#volumes-1-gb) and [9 s](other.md#images "restore")"#;
        assert_eq!(refresh(page, MEASUREMENTS), page);
    }
}
