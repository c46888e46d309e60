//! Finds the prose and the links of a Markdown page.

/// Returns each line with whether it is part of fenced code.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (&str, bool)> {
    let mut is_code = false;
    text.lines().map(move |line| {
        is_code ^= line.trim_start().starts_with("```");
        (line, is_code)
    })
}

/// Returns the numbered lines outside fenced code.
pub(crate) fn prose(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let numbered = (1..).zip(lines(text));
    numbered.filter(|(_, (_, is_code))| !is_code).map(|(number, (line, _))| (number, line))
}

/// Returns the targets of a line's links, without their titles.
pub(crate) fn targets(line: &str) -> impl Iterator<Item = &str> {
    line.split("](").skip(1).filter_map(|rest| rest.split_once(')')?.0.split(" \"").next())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_is_no_part_of_the_target() {
        let found: Vec<&str> = targets(r#"[a](a.md#one "a title") [b](b.md)"#).collect();
        assert_eq!(found, ["a.md#one", "b.md"]);
    }
}
