//! The licences under which code may be linked into the binary, and their standard texts.

use std::path::PathBuf;

use anyhow::{Result, bail, ensure};

use crate::workspace::root;

/// Licences that ask only for their notice. Where a part offers a choice, the first one is taken.
const PERMISSIVE: [&str; 9] = [
    "MIT",
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "ISC",
    "Zlib",
    "Unicode-3.0",
    "WTFPL",
    "0BSD",
];

/// Licences that also ask for the source of the part, so NOTICE must say where that is.
const WITH_SOURCE: [&str; 3] =
    ["MPL-2.0", "LGPL-2.1-or-later", "GPL-3.0-or-later WITH GCC-exception-3.1"];

/// Returns the licences under which a part is used, given its SPDX `expression`.
pub(super) fn choose(part: &str, expression: &str, notice: &str) -> Result<Vec<&'static str>> {
    let Some(ranks) = ranks(expression) else {
        bail!("{part} has the licence {expression:?}, which is not allowed; see docs/releasing.md");
    };
    let needs_source = ranks.iter().any(|rank| *rank >= PERMISSIVE.len());
    let is_named = notice.split([' ', ',', '\n']).any(|word| word == part);
    ensure!(!needs_source || is_named, "{part} has the licence {expression}; list it in NOTICE");
    Ok(ranks.into_iter().filter_map(|rank| allowed().nth(rank)).collect())
}

fn allowed() -> impl Iterator<Item = &'static str> {
    PERMISSIVE.into_iter().chain(WITH_SOURCE)
}

/// Returns the positions of the chosen licences among the allowed ones. AND binds tighter than OR.
fn ranks(expression: &str) -> Option<Vec<usize>> {
    let expression = expression.trim();
    if let Some((left, right)) = split(expression, " OR ") {
        let choices = [ranks(left), ranks(right)].into_iter().flatten();
        return choices.min_by_key(|ranks| ranks.iter().copied().max());
    }
    if let Some((left, right)) = split(expression, " AND ") {
        return Some([ranks(left)?, ranks(right)?].concat());
    }
    match expression.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')) {
        Some(inner) => ranks(inner),
        // A plus also offers later versions.
        None => {
            Some(vec![allowed().position(|license| license == expression.trim_end_matches('+'))?])
        }
    }
}

/// Splits at the first `operator` outside of parentheses.
fn split<'a>(expression: &'a str, operator: &str) -> Option<(&'a str, &'a str)> {
    let positions = expression.match_indices(operator);
    let mut splits =
        positions.map(|(at, _)| (&expression[..at], &expression[at + operator.len()..]));
    splits.find(|(left, _)| left.matches('(').count() == left.matches(')').count())
}

/// Returns the file with the text of a licence that some parts name but do not include.
pub(super) fn standard_text(license: &str) -> Result<Option<PathBuf>> {
    let debian = |name| PathBuf::from("/usr/share/common-licenses").join(name);
    Ok(match license {
        "MIT" | "WTFPL" => Some(root()?.join("dist/licenses").join(license)),
        "Apache-2.0" | "MPL-2.0" => Some(debian(license)),
        "LGPL-2.1-or-later" => Some(debian("LGPL-2.1")),
        _ if license.starts_with("GPL-3.0") => Some(debian("GPL-3")),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_demanding_offer_is_taken() {
        for (expression, chosen) in [
            ("MPL-2.0 OR Apache-2.0 OR MIT", &["MIT"][..]),
            ("GPL-2.0-only OR Apache-2.0", &["Apache-2.0"]),
            ("(Apache-2.0 OR MIT) AND (ISC OR SSPL-1.0)", &["MIT", "ISC"]),
            ("MIT AND SSPL-1.0 OR Zlib", &["Zlib"]),
        ] {
            assert_eq!(choose("part", expression, "").unwrap(), chosen, "{expression}");
        }
    }

    #[test]
    fn other_licences_are_refused() {
        for expression in
            ["", "GPL-3.0-or-later", "(MIT OR ISC) AND AGPL-3.0-only", "(MIT", "MIT-0"]
        {
            let error = choose("part", expression, "part").unwrap_err().to_string();
            assert!(error.contains("not allowed"), "{expression}: {error}");
        }
    }

    #[test]
    fn a_part_whose_source_must_be_offered_is_in_the_notice() {
        assert_eq!(choose("imbl", "MPL-2.0+", "a, imbl 7").unwrap(), ["MPL-2.0"]);
        let error = choose("imbl", "MPL-2.0+", "imbl-sized-chunks 0.2").unwrap_err();
        assert!(error.to_string().contains("NOTICE"), "{error}");
    }
}
