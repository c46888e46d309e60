//! The files of `page/`, which `build.rs` embeds as they are.

/// One file of the page.
#[derive(Clone, Copy, Debug)]
pub struct File {
    pub bytes: &'static [u8],
    pub media_type: &'static str,
    /// A hash of the bytes, in the quotes that `ETag` needs.
    pub etag: &'static str,
}

static FILES: &[(&str, File)] = include!(concat!(env!("OUT_DIR"), "/files.rs"));

/// Returns the file at a path without query. `/` is `index.html`.
pub fn file(path: &str) -> Option<File> {
    let name = if path == "/" { "index.html" } else { path.strip_prefix('/')? };
    FILES.iter().find(|(known, _)| *known == name).map(|(_, file)| *file)
}

impl File {
    /// Returns true if `If-None-Match` names this version, so that the status is 304 (RFC 9110).
    pub fn is_cached(&self, if_none_match: Option<&str>) -> bool {
        // A proxy that compresses makes the tag weak.
        let matches = |tag: &str| tag.trim().trim_start_matches("W/") == self.etag;
        if_none_match.is_some_and(|tags| tags.split(',').any(matches))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(file: &File) -> &str {
        str::from_utf8(file.bytes).unwrap()
    }

    #[test]
    fn the_page_has_at_most_500_kb() {
        let size: usize = FILES.iter().map(|(_, file)| file.bytes.len()).sum();
        assert!(size <= 500_000, "{size} bytes");
    }

    #[test]
    fn only_the_exact_path_finds_a_file() {
        assert_eq!(file("/").unwrap().etag, file("/index.html").unwrap().etag);
        for path in ["", "index.html", "//index.html", "/../Cargo.toml", "/index.html/"] {
            assert!(file(path).is_none(), "{path}");
        }
    }

    #[test]
    fn the_document_has_no_inline_code_and_refers_only_to_embedded_files() {
        let index = file("/").unwrap();
        let html = text(&index);
        assert!(!html.contains("<style") && !html.contains(" style="));
        for script in html.split("<script").skip(1) {
            assert!(script.split_once('>').unwrap().1.starts_with("</script>"), "{script}");
        }
        let links =
            [" src=\"", " href=\""].into_iter().flat_map(|attribute| html.split(attribute).skip(1));
        for link in links.map(|rest| rest.split(['"', '#']).next().unwrap()) {
            let path = format!("/{}", link.trim_start_matches("./").trim_start_matches('/'));
            assert!(file(&path).is_some(), "{link}");
        }
    }

    #[test]
    fn a_browser_keeps_a_file_only_with_its_tag() {
        let file = File { bytes: b"", media_type: "", etag: "\"a\"" };
        let tags = [Some("\"a\""), Some("\"b\", W/\"a\""), Some("\"b\""), Some("a"), None];
        assert_eq!(tags.map(|tag| file.is_cached(tag)), [true, true, false, false, false]);
    }
}
