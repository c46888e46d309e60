//! The files of the repository that belong to the manual.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use jaco_it::files_below;

/// The page that stands for its directory.
pub(super) const DIRECTORY_PAGE: &str = "README.md";

const TOP_PAGES: [&str; 4] = [DIRECTORY_PAGE, "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md"];
const EXAMPLES: &str = "docs/examples";

/// The text of each page, by its path in the repository.
pub(super) type Pages = BTreeMap<PathBuf, String>;

#[derive(Debug, Default)]
pub(super) struct Sources {
    pub(super) pages: Pages,
    /// Pictures, and the files of the examples.
    pub(super) attachments: BTreeMap<PathBuf, Vec<u8>>,
}

impl Sources {
    pub(super) fn read(root: &Path) -> Result<Self> {
        let mut sources = Self::default();
        let mut files = files_below(&root.join("docs"))?;
        files.extend(TOP_PAGES.map(|page| root.join(page)));
        for file in files {
            let content = fs::read(&file).with_context(|| file.display().to_string())?;
            let path = file.strip_prefix(root)?.to_owned();
            if path.extension().is_some_and(|extension| extension == "md") {
                let text = String::from_utf8(content).context(file.display().to_string())?;
                sources.pages.insert(path, text);
            } else {
                sources.attachments.insert(path, content);
            }
        }
        Ok(sources)
    }

    /// Returns the files of an example as sections for its page, because a site lists no
    /// directories. Other pages get nothing.
    pub(super) fn listings(&self, page: &Path) -> String {
        let directory = page.parent().unwrap_or(page);
        if directory.parent() != Some(Path::new(EXAMPLES)) {
            return String::new();
        }
        let mut listings = String::new();
        for (path, content) in &self.attachments {
            let Ok(name) = path.strip_prefix(directory) else { continue };
            let language = name.extension().unwrap_or_default().display();
            let text = String::from_utf8_lossy(content);
            listings += &format!("\n## `{}`\n\n", name.display());
            listings += &format!("```{language}\n{}\n```\n", text.trim_end());
        }
        listings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_page_of_an_example_lists_its_files() {
        let mut sources = Sources::default();
        for path in ["docs/examples/a/app/b.py", "docs/examples/ab/c.py", "docs/guide/d.svg"] {
            sources.attachments.insert(path.into(), b"text\n".to_vec());
        }
        let listings = |page: &str| sources.listings(Path::new(page));
        assert_eq!(listings("docs/examples/a/README.md"), "\n## `app/b.py`\n\n```py\ntext\n```\n");
        assert_eq!(listings("docs/examples/README.md"), "");
        assert_eq!(listings("docs/guide/e.md"), "");
    }
}
