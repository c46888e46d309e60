//! Derives mdBook's table of contents from the index of the manual, so that there is only one.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::links::resolve;
use super::sources::{DIRECTORY_PAGE, Pages};
use crate::markdown;

const INDEX: &str = "docs/README.md";

/// Returns `SUMMARY.md`. Each heading of the index begins a part, and a page stands where the index
/// first links to it. The page of a directory has the other pages of that directory below it.
pub(super) fn summary(pages: &Pages) -> Result<String> {
    let index = pages.get(Path::new(INDEX)).context(INDEX)?;
    // mdBook copies the first page to index.html, where its links work only if it is at the top.
    let mut summary = format!("[JACO]({DIRECTORY_PAGE})\n[Contents]({INDEX})\n");
    let mut listed = BTreeSet::from([Path::new(DIRECTORY_PAGE), Path::new(INDEX)]);
    for (_, line) in markdown::prose(index) {
        if line.starts_with("##") {
            summary += &format!("\n#{}\n\n", line.trim_start_matches('#'));
        }
        for target in markdown::targets(line) {
            let file = resolve(Path::new(INDEX), target);
            let Some((page, text)) = pages.get_key_value(&file) else { continue };
            if !listed.insert(page) {
                continue;
            }
            summary += &format!("- {}\n", link(page, text)?);
            for (child, text) in pages {
                if is_below(child, page) && listed.insert(child) {
                    summary += &format!("  - {}\n", link(child, text)?);
                }
            }
        }
    }
    let unlisted = Vec::from_iter(pages.keys().filter(|page| !listed.contains(page.as_path())));
    ensure!(unlisted.is_empty(), "{INDEX} has no link to {unlisted:?}; add one");
    Ok(summary)
}

fn is_below(child: &Path, page: &Path) -> bool {
    page.ends_with(DIRECTORY_PAGE) && page.parent().is_some_and(|above| child.starts_with(above))
}

fn link(page: &Path, text: &str) -> Result<String> {
    let title = text.lines().next().and_then(|line| line.strip_prefix("# "));
    let title = title.with_context(|| format!("{} must begin with a title", page.display()))?;
    Ok(format!("[{title}]({})", page.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pages(index: &str) -> Pages {
        let pages = [
            ("README.md", "# JACO"),
            (INDEX, index),
            ("docs/a.md", "# First"),
            ("docs/commands/README.md", "# Commands"),
            ("docs/commands/ps.md", "# jaco ps"),
        ];
        pages.into_iter().map(|(path, text)| (path.into(), text.to_owned())).collect()
    }

    #[test]
    fn the_parts_and_their_pages_are_those_of_the_index() {
        let index = "# Manual\n## Guide\n[x](a.md#top) [y](../LICENSE)\n\
            ### Reference\n[z](commands/README.md) [again](a.md)";
        let expected = "[JACO](README.md)\n[Contents](docs/README.md)\n\n\
            # Guide\n\n- [First](docs/a.md)\n\n\
            # Reference\n\n- [Commands](docs/commands/README.md)\n  - [jaco ps](docs/commands/ps.md)\n";
        assert_eq!(summary(&pages(index)).unwrap(), expected);
    }

    #[test]
    fn a_page_that_the_index_lacks_is_named() {
        let error = summary(&pages("[z](commands/README.md)")).unwrap_err();
        assert_eq!(error.to_string(), r#"docs/README.md has no link to ["docs/a.md"]; add one"#);
    }
}
