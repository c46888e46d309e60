//! Adapts the links of a page to the site, which has neither directories nor source files.

use std::path::{Component, Path, PathBuf};

use super::sources::{DIRECTORY_PAGE, Sources};
use crate::markdown;

/// Returns the text of `page` with links that work on the site.
pub(super) fn adapt(
    page: &Path,
    text: &str,
    sources: &Sources,
    source_url: Option<&str>,
) -> String {
    let mut adapted = String::new();
    for (line, is_code) in markdown::lines(text) {
        let mut rest = line;
        for target in markdown::targets(line) {
            let file = resolve(page, target);
            let is_on_site =
                sources.pages.contains_key(&file) || sources.attachments.contains_key(&file);
            if is_code || is_on_site || target.contains("://") {
                continue;
            }
            let Some((before, after)) = rest.split_once(&format!("]({target})")) else { continue };
            adapted += before;
            rest = after;
            if sources.pages.contains_key(&file.join(DIRECTORY_PAGE)) {
                adapted += &format!("]({}/{DIRECTORY_PAGE})", target.trim_end_matches('/'));
            } else if let Some(url) = source_url {
                adapted += &format!("]({}/{})", url.trim_end_matches('/'), file.display());
            } else if let Some(start_of_link) = adapted.rfind('[') {
                adapted.remove(start_of_link);
            }
        }
        adapted += rest;
        adapted.push('\n');
    }
    adapted
}

/// Returns the file to which a relative link in `page` leads.
pub(super) fn resolve(page: &Path, target: &str) -> PathBuf {
    let (relative, _fragment) = target.split_once('#').unwrap_or((target, ""));
    let mut file = page.to_owned();
    if relative.is_empty() {
        return file;
    }
    file.pop();
    for component in Path::new(relative).components() {
        if component == Component::ParentDir {
            file.pop();
        } else if component != Component::CurDir {
            file.push(component);
        }
    }
    file
}

#[cfg(test)]
mod tests {
    use super::*;

    fn adapted(text: &str, source_url: Option<&str>) -> String {
        let mut sources = Sources::default();
        for page in ["README.md", "docs/a.md", "docs/shop/README.md"] {
            sources.pages.insert(page.into(), String::new());
        }
        sources.attachments.insert("docs/b.png".into(), Vec::new());
        adapt(Path::new("docs/a.md"), text, &sources, source_url)
    }

    #[test]
    fn working_links_and_code_stay() {
        let text = "[a](#top) [b](../README.md#try) ![c](./b.png) [d](https://example.com)\n\
            ```\n[e](../src)\n```\n";
        assert_eq!(adapted(text, None), text);
    }

    #[test]
    fn a_link_to_a_directory_leads_to_its_page() {
        let expected = "[a](shop/README.md) [b](shop/README.md)\n";
        assert_eq!(adapted("[a](shop) [b](shop/)", None), expected);
    }

    #[test]
    fn a_link_to_a_source_file_leaves_the_site_or_becomes_text() {
        let text = "[a](a.md), [the\ncode](../src/b.rs).";
        assert_eq!(adapted(text, None), "[a](a.md), the\ncode.\n");
        let expected = "[a](a.md), [the\ncode](https://example.com/v1/src/b.rs).\n";
        assert_eq!(adapted(text, Some("https://example.com/v1/")), expected);
    }
}
