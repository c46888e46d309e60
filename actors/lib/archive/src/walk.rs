//! Lists the files of a project path in a fixed order, without the excluded ones and JACO's copies.

use crate::copies::is_unwanted_copy;
use glob::{MatchOptions, Pattern};
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

/// Patterns as in `.dockerignore`: the last one that matches a path or a directory above it decides.
#[derive(Clone, Debug, Default)]
pub struct Excludes(Vec<(Pattern, bool)>);

impl Excludes {
    /// Reads patterns relative to the project; `!` takes files back in.
    pub fn new<'a>(patterns: impl IntoIterator<Item = &'a str>) -> io::Result<Excludes> {
        let parse = |text: &str| {
            let path = text.trim_start_matches('!').trim_start_matches("./").trim_matches('/');
            let pattern = Pattern::new(path)
                .map_err(|error| io::Error::other(format!("exclude \"{text}\": {}", error.msg)))?;
            Ok((pattern, !text.starts_with('!')))
        };
        patterns.into_iter().map(parse).collect::<io::Result<_>>().map(Excludes)
    }

    /// Reads the text of a `.dockerignore`. It skips an invalid line, which Docker reports itself.
    pub fn of_dockerignore(text: &str) -> Excludes {
        let mut patterns = Vec::new();
        let lines = text.trim_start_matches('\u{feff}').lines();
        for line in lines.filter(|line| !line.starts_with('#')).map(str::trim) {
            let (sign, path) = line.strip_prefix('!').map_or(("", line), |path| ("!", path.trim()));
            if path.is_empty() {
                continue;
            }
            // Unlike `glob`, Docker negates a class with `^`, and accepts `**` within a name.
            let pattern = format!("{sign}{}", path.replace("[^", "[!"));
            let parsed = Excludes::new([pattern.as_str()])
                .or_else(|_| Excludes::new([pattern.replace("**", "*").as_str()]));
            patterns.extend(parsed.unwrap_or_default().0);
        }
        Excludes(patterns)
    }

    /// Returns true if the patterns leave this path of the project out.
    pub fn contains(&self, path: &Path) -> bool {
        let last = self
            .0
            .iter()
            .rfind(|(pattern, _)| path.ancestors().any(|ancestor| is_match(pattern, ancestor)));
        last.is_some_and(|(_, excludes)| *excludes)
    }

    /// Returns true if a `!` pattern matches `path` itself, and not `other` as well.
    pub(crate) fn singles_out(&self, path: &Path, other: &Path) -> bool {
        self.exceptions().any(|pattern| is_match(pattern, path) && !is_match(pattern, other))
    }

    /// Returns true if a `!` pattern can match a path within a directory.
    pub(crate) fn has_nested_exceptions(&self) -> bool {
        let mut texts = self.exceptions().map(Pattern::as_str);
        texts.any(|text| text.contains('/') || text.contains("**"))
    }

    fn has_exceptions(&self) -> bool {
        self.exceptions().next().is_some()
    }

    fn exceptions(&self) -> impl Iterator<Item = &Pattern> {
        self.0.iter().filter(|(_, excludes)| !excludes).map(|(pattern, _)| pattern)
    }
}

fn is_match(pattern: &Pattern, path: &Path) -> bool {
    let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
    pattern.matches_path_with(path, options)
}

/// A file, directory or symbolic link.
#[derive(Clone)]
pub(crate) struct Entry {
    /// The path to open.
    pub(crate) source: PathBuf,
    /// The path in the archive.
    pub(crate) name: PathBuf,
    pub(crate) found: Metadata,
    /// The path that patterns match.
    pub(crate) in_project: PathBuf,
}

/// A depth-first walk. Sockets, pipes and devices are left out.
#[derive(Clone)]
pub(crate) struct Walk {
    excludes: Excludes,
    /// The entries that are still to be visited, the next one last.
    stack: Vec<Entry>,
    /// Excluded directories. Each is listed only once something in it is.
    held_back: Vec<Entry>,
    /// The sockets, pipes and devices that the walk has passed.
    pub(crate) special: Vec<PathBuf>,
}

impl Walk {
    /// Starts at `path` of the project in `directory`, which gets the name `top`.
    pub(crate) fn new(
        directory: &Path,
        path: &Path,
        top: &str,
        excludes: Excludes,
    ) -> io::Result<Walk> {
        let source = directory.join(path);
        // Docker follows a link that is itself the source of a mount.
        let found = fs::metadata(&source).map_err(naming(&source))?;
        let first = Entry { source, name: top.into(), found, in_project: path.to_owned() };
        Ok(Walk { excludes, stack: vec![first], held_back: Vec::new(), special: Vec::new() })
    }

    /// Returns the next entry, after the directories that were held back for it. At the end it
    /// returns none.
    pub(crate) fn advance(&mut self) -> io::Result<Vec<Entry>> {
        while let Some(entry) = self.stack.pop() {
            let is_top = entry.name.iter().count() == 1;
            if !is_top && is_unwanted_copy(&entry.source, &entry.in_project, &self.excludes) {
                continue;
            }
            let is_excluded = !is_top && self.excludes.contains(&entry.in_project);
            let found = &entry.found;
            self.held_back.retain(|parent| entry.name.starts_with(&parent.name));
            if found.is_dir() && (!is_excluded || self.excludes.has_exceptions()) {
                self.stack.extend(children(&entry)?.into_iter().rev());
            } else if is_excluded {
                continue;
            } else if !(found.is_file() || found.is_symlink()) {
                self.special.push(entry.in_project);
                continue;
            }
            self.held_back.push(entry);
            if !is_excluded {
                return Ok(std::mem::take(&mut self.held_back));
            }
        }
        Ok(Vec::new())
    }
}

fn children(parent: &Entry) -> io::Result<Vec<Entry>> {
    let mut children = Vec::new();
    for child in fs::read_dir(&parent.source).map_err(naming(&parent.source))? {
        let child = child.map_err(naming(&parent.source))?;
        let leaf = child.file_name();
        let source = child.path();
        // This follows no link, and looks up only the last part of the path.
        let found = child.metadata().map_err(naming(&source))?;
        let name = parent.name.join(&leaf);
        let in_project = parent.in_project.join(&leaf);
        children.push(Entry { source, name, found, in_project });
    }
    children.sort_by(|a, b| a.name.as_os_str().cmp(b.name.as_os_str()));
    Ok(children)
}

/// Adds the path to an error.
pub(crate) fn naming(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
