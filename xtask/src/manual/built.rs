//! Checks the built site. mdBook derives anchors by rules of its own, and checks no link.

use std::fs;
use std::path::Path;

use anyhow::{Result, ensure};
use jaco_it::files_below;

use super::links::resolve;

/// Fails if a link leads nowhere, or if a page loads a script or a picture from the network.
pub(super) fn check_links(site: &Path) -> Result<()> {
    let mut broken = Vec::new();
    for page in files_below(site)? {
        if page.extension().is_none_or(|extension| extension != "html") {
            continue;
        }
        let html = fs::read_to_string(&page)?;
        let links = values(&html, " href=\"").filter(|target| !target.contains("://"));
        for target in links.chain(values(&html, " src=\"")) {
            if !exists(&page, target) {
                broken.push(format!("{}: {target}", page.strip_prefix(site)?.display()));
            }
        }
    }
    ensure!(broken.is_empty(), "the site has broken links:\n{}", broken.join("\n"));
    Ok(())
}

/// Returns the values of an attribute. Text that looks like one is outside the tags.
fn values<'a>(html: &'a str, start: &'a str) -> impl Iterator<Item = &'a str> {
    let tags = html.split('<').filter_map(|text| text.split_once('>'));
    tags.filter_map(move |(tag, _)| tag.split(start).nth(1)?.split('"').next())
}

fn exists(page: &Path, target: &str) -> bool {
    let file = resolve(page, target);
    let Some((_, anchor)) = target.split_once('#') else { return file.is_file() };
    fs::read_to_string(file).is_ok_and(|html| html.contains(&format!(" id=\"{anchor}\"")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_needs_its_file_and_anchor_and_a_script_must_be_local() {
        let site = tempfile::tempdir().unwrap();
        let html = r##"<h1 id="top"> href="text" <a href="#top"><a href="https://example.com">
            <a href="a.html#gone"><a href="b.html"><script src="https://example.com/c.js">"##;
        fs::write(site.path().join("a.html"), html).unwrap();
        let error = check_links(site.path()).unwrap_err().to_string();
        let expected =
            ["a.html: a.html#gone", "a.html: b.html", "a.html: https://example.com/c.js"];
        assert_eq!(Vec::from_iter(error.lines().skip(1)), expected);
    }
}
