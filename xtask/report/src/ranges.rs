//! Fills the table of the README. Each cell has the range over all stacks of `bench compare`, so
//! that nobody can choose the stack that suits JACO.

use crate::quote::{MISSING, Quote};

const STACKS: [&str; 3] = ["compare-site", "compare-app", "compare-services"];
const COLUMNS: [Option<&str>; 3] = [None, Some("Docker Swarm"), Some("Docker Compose")];

/// The label of each row, and the figure that it shows.
pub(crate) const ROWS: [(&str, &str); 4] = [
    ("first deploy", "time to running"),
    ("update", "edit to running"),
    ("failed requests in it", "failed requests during the update"),
    ("memory of a host", "memory of engine, orchestrator and front, per host"),
];

/// Returns `readme` with the present ranges. The cells are padded, for those who read plain text.
pub(crate) fn refresh(readme: &str, measurements: &str) -> String {
    let mut refreshed = String::new();
    for line in readme.lines() {
        let first_cell = line.split('|').nth(1).map(str::trim);
        if let Some((label, figure)) = ROWS.iter().find(|(label, _)| first_cell == Some(label)) {
            let [jaco, swarm, compose] = COLUMNS.map(|peer| range(figure, peer, measurements));
            refreshed += &format!("| {label:21} | {jaco:15} | {swarm:15} | {compose:15} |");
        } else {
            refreshed += line;
        }
        refreshed.push('\n');
    }
    refreshed
}

fn range(figure: &str, peer: Option<&str>, measurements: &str) -> String {
    let in_stack = |anchor| {
        let value = Quote { anchor, figure, peer }.value(measurements)?;
        Some((without_unit(value).parse::<f64>().ok()?, value))
    };
    let mut values: Vec<_> =
        STACKS.into_iter().map(in_stack).collect::<Option<_>>().unwrap_or_default();
    values.sort_by(|(left, _), (right, _)| left.total_cmp(right));
    match values.as_slice() {
        [(_, lowest), .., (_, highest)] if lowest == highest => (*lowest).to_owned(),
        [(_, lowest), .., (_, highest)] => format!("{} to {highest}", without_unit(lowest)),
        _ => MISSING.to_owned(),
    }
}

fn without_unit(value: &str) -> &str {
    value.split_once([' ', '/']).map_or(value, |(number, _)| number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_has_the_range_of_all_stacks() {
        let measurements = "\n## compare: app\n\
            | edit to running | 10.5 s | Docker Swarm | 3 s | |\n\
            | edit to running | 10.5 s | Docker Compose | 1 s | |\n\
            ## compare: services\n| edit to running | 2 s | Docker Swarm | 3 s | |\n\
            ## compare: site\n| edit to running | 9 s | Docker Swarm | 3 s | |\n";
        let expected = "An update:\n\
            | update                | 2 to 10.5 s     | 3 s             | not measured    |\n";
        assert_eq!(refresh("An update:\n| update | 1 s | | |\n", measurements), expected);
    }
}
