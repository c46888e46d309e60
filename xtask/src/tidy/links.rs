//! Checks that the relative links of a Markdown page lead to existing files and headings.

use std::fs;
use std::path::Path;

use crate::markdown::{prose, targets};

/// Reports the broken links of the page `text`, which is stored at `path`.
pub(super) fn violations(path: &Path, text: &str) -> Vec<String> {
    let links =
        prose(text).flat_map(|(number, line)| targets(line).map(move |target| (number, target)));
    links
        .filter(|(_, target)| !target.contains("://") && !exists(path, target))
        .map(|(number, target)| format!(":{number}: the link to {target} is broken"))
        .collect()
}

fn exists(page: &Path, target: &str) -> bool {
    let (file, fragment) = target.split_once('#').unwrap_or((target, ""));
    let file = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
    if fragment.is_empty() {
        return fs::metadata(file).is_ok();
    }
    let text = fs::read_to_string(file).unwrap_or_default();
    prose(&text).any(|(_, line)| line.starts_with('#') && anchor(line) == fragment)
}

/// Returns the fragment that GitHub derives from a heading.
fn anchor(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    words.replace(
        |character: char| !character.is_alphanumeric() && !matches!(character, '-' | '_'),
        "",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_needs_its_file_and_its_heading() {
        let page = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../CONTRIBUTING.md"));
        let text = "[a](docs) [b](#contributing) [c](docs/style.md#names-and-types) \
            [d](https://example.com)\n\
            ```\n[code](gone.md)\n```\n\
            [e](gone.md) [f](docs/style.md#contributing)\n";
        let broken = ["gone.md", "docs/style.md#contributing"];
        assert_eq!(
            violations(page, text),
            broken.map(|target| format!(":5: the link to {target} is broken"))
        );
    }

    #[test]
    fn an_anchor_has_no_punctuation() {
        assert_eq!(anchor("## Start, stop: `jaco.yaml` DNS-01"), "start-stop-jacoyaml-dns-01");
    }
}
