//! The state of one load: file cache, diagnostics, merge tags and resource limits.

use super::LoadOptions;
use super::decryption::Decryption;
use super::files::{FileKind, Files};
use super::interpolate::{Variables, expand};
use crate::node::{FileId, Node, Position, Value};
use crate::problem::{Problem, Problems, Reason};
use crate::yaml::{self, MAX_NODES, MergeTags, syntax};
use jaco_model::ErrorCode;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// The path that denotes standard input.
pub(crate) const STDIN: &str = "-";
/// Maximum number of files per load.
const MAX_SOURCES: usize = 512;
/// Maximum number of nodes that `extends`, `include` and environment files may copy per load.
const MAX_COPIED: usize = 4 * MAX_NODES;
/// Maximum number of bytes that interpolation may produce per load.
const MAX_EXPANDED: usize = 16 << 20;
/// Maximum number of errors or warnings kept for sorting. Beyond this, the 50 that are shown may
/// not be the first by position.
const MAX_KEPT: usize = 1000;

/// One file that was read.
#[derive(Debug)]
struct Source {
    path: PathBuf,
    /// `None` if the file was referenced but not read.
    text: Option<Rc<str>>,
    /// Byte offsets of the line starts, computed when a diagnostic first needs them.
    lines: Option<Vec<usize>>,
}

/// The state of one load.
pub(crate) struct Session<'a> {
    files: &'a dyn Files,
    current_dir: &'a Path,
    /// The caller's home directory.
    pub(crate) home: Option<&'a str>,
    pub(crate) problems: Problems,
    pub(crate) notices: Vec<String>,
    pub(crate) merge_tags: MergeTags,
    /// The variables that the files refer to.
    pub(crate) used: BTreeSet<String>,
    pub(crate) decryption: Decryption,
    sources: Vec<Source>,
    /// The bytes of each file as it is stored. A pipe can be read only once.
    contents: BTreeMap<PathBuf, Rc<[u8]>>,
    by_path: BTreeMap<PathBuf, FileId>,
    parsed: BTreeMap<FileId, Node>,
    warned_unset: BTreeSet<String>,
    expanded_left: usize,
    copies_left: usize,
}

impl<'a> Session<'a> {
    pub(crate) fn new(files: &'a dyn Files, options: &'a LoadOptions) -> Session<'a> {
        Session {
            files,
            current_dir: &options.current_dir,
            home: options.process_env.get("HOME").map(String::as_str),
            problems: Problems::default(),
            notices: Vec::new(),
            merge_tags: MergeTags::new(),
            used: BTreeSet::new(),
            decryption: Decryption {
                decryptor: options.decryptor.clone(),
                ..Decryption::default()
            },
            sources: Vec::new(),
            contents: BTreeMap::new(),
            by_path: BTreeMap::new(),
            parsed: BTreeMap::new(),
            warned_unset: BTreeSet::new(),
            expanded_left: MAX_EXPANDED,
            copies_left: MAX_COPIED,
        }
    }

    /// Creates a session over the same files whose diagnostics are discarded.
    pub(crate) fn scratch(&self, options: &'a LoadOptions) -> Session<'a> {
        Session::new(self.files, options)
    }

    pub(crate) fn error(&mut self, problem: Problem) {
        if self.problems.errors.len() < MAX_KEPT {
            self.problems.errors.push(problem);
        }
    }

    pub(crate) fn warn(&mut self, problem: Problem) {
        if self.problems.warnings.len() < MAX_KEPT {
            self.problems.warnings.push(problem);
        }
    }

    pub(crate) fn notice_once(&mut self, notice: String) {
        if !self.notices.contains(&notice) {
            self.notices.push(notice);
        }
    }

    /// Reports `validation_failed` with the reason `format`.
    pub(crate) fn reject(
        &mut self,
        at: Position,
        path: impl Into<String>,
        message: impl Into<String>,
    ) {
        self.error(Problem::invalid(at, path, Reason::Format, message));
    }

    /// Reports the keys of a map that are not in `known`. Returns true if all keys are known.
    pub(crate) fn check_keys(&mut self, node: &Node, path: &str, known: &[&str]) -> bool {
        let mut unknown =
            node.entries().iter().filter(|entry| !known.contains(&entry.key.as_str())).peekable();
        let is_clean = unknown.peek().is_none();
        for entry in unknown {
            let path = format!("{path}.{}", entry.key);
            let problem = Problem::invalid(entry.key_at, path, Reason::Unknown, "unknown field");
            self.error(problem.with_known(known.join(", ")));
        }
        is_clean
    }

    /// Formats a path for messages, relative to the working directory if it is inside it.
    pub(crate) fn display(&self, path: &Path) -> String {
        let shown = path.strip_prefix(self.current_dir).unwrap_or(path);
        if shown.as_os_str().is_empty() { ".".to_owned() } else { shown.display().to_string() }
    }

    /// Returns the directory against which the relative paths in `file` are resolved.
    pub(crate) fn directory_of(&self, file: FileId) -> PathBuf {
        let path = self.sources.get(usize::from(file.0)).map(|source| source.path.as_path());
        path.and_then(Path::parent)
            .filter(|parent| parent.is_absolute())
            .unwrap_or(self.current_dir)
            .to_owned()
    }

    /// Returns true if `file` is standard input, where relative paths are not allowed.
    pub(crate) fn is_stdin(&self, file: FileId) -> bool {
        self.sources.get(usize::from(file.0)).is_some_and(|source| source.path == Path::new(STDIN))
    }

    /// Rejects a relative path in a document from standard input, which has no directory.
    pub(crate) fn check_resolvable(&mut self, text: &str, at: Position, field: &str) -> Option<()> {
        if self.is_stdin(at.file) && !Path::new(text).is_absolute() {
            let message =
                format!("the relative path {text} cannot be used when reading from standard input");
            self.reject(at, field, message);
            return None;
        }
        Some(())
    }

    pub(crate) fn current_dir(&self) -> &'a Path {
        self.current_dir
    }

    /// Returns the type of file at `path`. An I/O error counts as missing.
    pub(crate) fn kind(&self, path: &Path) -> FileKind {
        self.files.kind(path).unwrap_or(FileKind::Missing)
    }

    /// Returns a position that refers to a whole file, which need not have been read.
    pub(crate) fn file_position(&mut self, path: &Path) -> Position {
        let file = match self.by_path.get(path) {
            Some(file) => *file,
            None => self.add_source(path),
        };
        Position { file, line: 0, column: 0 }
    }

    /// Reads a text file. I/O errors are reported at `at`, encoding errors in the file itself.
    pub(crate) fn text(
        &mut self,
        path: &Path,
        at: Position,
        field: &str,
    ) -> Option<(FileId, Rc<str>)> {
        if let Some(file) = self.by_path.get(path).copied()
            && let Some(Source { text: Some(text), .. }) = self.sources.get(usize::from(file.0))
        {
            return Some((file, Rc::clone(text)));
        }
        let bytes = self.bytes(path, at, field)?;
        let file = self.file_position(path).file;
        let text: Rc<str> =
            yaml::decode(&bytes, file).map_err(|problem| self.error(problem)).ok()?.into();
        if let Some(source) = self.sources.get_mut(usize::from(file.0)) {
            source.text = Some(Rc::clone(&text));
        }
        Some((file, text))
    }

    /// Reads a file. Errors are reported at `at`.
    pub(crate) fn bytes(&mut self, path: &Path, at: Position, field: &str) -> Option<Rc<[u8]>> {
        if let Some(bytes) = self.contents.get(path) {
            return Some(Rc::clone(bytes));
        }
        match self.files.read(path) {
            Ok(_) if self.sources.len() >= MAX_SOURCES => {
                let message = format!("more than {MAX_SOURCES} files in one deployment");
                self.error(Problem::invalid(at, field, Reason::Range, message));
                None
            }
            Ok(bytes) => {
                let bytes: Rc<[u8]> = bytes.into();
                self.contents.insert(path.to_owned(), Rc::clone(&bytes));
                Some(bytes)
            }
            Err(error) => {
                let shown = self.display(path);
                let problem = Problem::unreadable(at, field, &shown, &error);
                self.error(problem.with("value", shown));
                None
            }
        }
    }

    /// Parses the YAML file referenced at `at`. Repeated calls return a copy of the cached tree.
    pub(crate) fn document(&mut self, path: &Path, at: Position, field: &str) -> Option<Node> {
        if let Some(file) = self.by_path.get(path)
            && let Some(node) = self.parsed.get(file).cloned()
        {
            return self.charge(&node).then_some(node);
        }
        let (file, text) = self.text(path, at, field)?;
        let parsed =
            yaml::parse(text.as_bytes(), file).map_err(|problem| self.error(problem)).ok()?;
        self.merge_tags.extend(parsed.merge_tags);
        self.parsed.insert(file, parsed.root.clone());
        Some(parsed.root)
    }

    /// Counts a copy of `node` against [`MAX_COPIED`]. Reports an error and returns false if the
    /// limit is exceeded.
    pub(crate) fn charge(&mut self, node: &Node) -> bool {
        self.charge_nodes(count(node), node.at)
    }

    /// Like [`Session::charge`], for nodes that are about to be created.
    pub(crate) fn charge_nodes(&mut self, nodes: usize, at: Position) -> bool {
        let Some(left) = self.copies_left.checked_sub(nodes) else {
            // Report only the first overrun.
            if self.copies_left > 0 {
                self.error(syntax(at, "`extends`, `include` or `env_file` copy too much"));
            }
            self.copies_left = 0;
            return false;
        };
        self.copies_left = left;
        true
    }

    /// Expands variables in every scalar value of a document except at the path `skip`.
    pub(crate) fn interpolate(&mut self, root: &mut Node, variables: &Variables, skip: &str) {
        self.interpolate_at(root, &mut String::new(), variables, skip);
    }

    fn interpolate_at(
        &mut self,
        node: &mut Node,
        path: &mut String,
        variables: &Variables,
        skip: &str,
    ) {
        if path == skip {
            return;
        }
        let length = path.len();
        match &mut node.value {
            Value::Null => {}
            Value::Scalar { text, plain } => {
                if text.contains('$')
                    && let Some(expanded) = self.expanded(text, node.at, path, variables)
                {
                    // Quotes around a variable only protect it from the YAML parser: `"${N}"` may
                    // be a number.
                    *plain = crate::emit::is_plain(&expanded);
                    *text = expanded;
                }
            }
            Value::List(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    path.push_str(&format!("[{index}]"));
                    self.interpolate_at(item, path, variables, skip);
                    path.truncate(length);
                }
            }
            Value::Map(entries) => {
                for entry in entries {
                    path.push_str(if length == 0 { "" } else { "." });
                    path.push_str(&entry.key);
                    self.interpolate_at(&mut entry.value, path, variables, skip);
                    path.truncate(length);
                }
            }
        }
    }

    fn expanded(
        &mut self,
        text: &str,
        at: Position,
        path: &str,
        variables: &Variables,
    ) -> Option<String> {
        match expand(text, variables, self.expanded_left) {
            Ok(expanded) => {
                self.expanded_left = self.expanded_left.saturating_sub(expanded.text.len());
                self.decryption.values.add_use(&expanded.used, &expanded.text, at);
                self.used.extend(expanded.used);
                for (name, offset) in expanded.unset {
                    if !self.warned_unset.insert(name.clone()) {
                        continue;
                    }
                    let at = self.dollar_position(at, text, offset);
                    let message = format!("variable {name} is not set; it becomes empty");
                    let code = ErrorCode::InterpolationFailed;
                    self.warn(Problem::new(code, at, path, message).with("variable", name));
                }
                Some(expanded.text)
            }
            Err(failure) => {
                let at = self.dollar_position(at, text, failure.offset);
                let code = ErrorCode::InterpolationFailed;
                let mut problem = Problem::new(code, at, path, failure.message);

                if let Some(variable) = failure.variable {
                    problem = problem.with("variable", variable);
                }
                self.error(problem);
                None
            }
        }
    }

    /// Returns the source position of the `$` at byte `offset` of a decoded scalar.
    ///
    /// In every scalar style, the n-th `$` of the value is the n-th `$` after the scalar's start in
    /// the source. Only a `$` written as an escape sequence is missed.
    fn dollar_position(&mut self, start: Position, text: &str, offset: usize) -> Position {
        if self.problems.errors.len() + self.problems.warnings.len() >= MAX_KEPT {
            return start;
        }
        let nth = text.get(..offset).unwrap_or_default().matches('$').count();
        let Some(source) = self.sources.get_mut(usize::from(start.file.0)) else {
            return start;
        };
        let whole = source.text.as_deref().unwrap_or_default();
        let lines = source.lines.get_or_insert_with(|| {
            let newlines = whole.match_indices('\n').map(|(at, _)| at + 1);
            std::iter::once(0).chain(newlines).collect()
        });
        let index = (start.line as usize).saturating_sub(1);
        let rest = lines.get(index).and_then(|from| whole.get(*from..)).unwrap_or_default();
        let skip = rest.chars().take(start.column.saturating_sub(1) as usize).map(char::len_utf8);
        let from = skip.sum::<usize>();
        let scalar = rest.get(from..).unwrap_or_default();
        let Some((dollar, _)) = scalar.match_indices('$').nth(nth) else {
            return start;
        };
        let before = rest.get(..from + dollar).unwrap_or_default();
        let line_start = before.rfind('\n').map_or(0, |newline| newline + 1);
        let line = start.line + u32::try_from(before.matches('\n').count()).unwrap_or(0);
        let column = before.get(line_start..).unwrap_or_default().chars().count() + 1;
        Position { line, column: u32::try_from(column).unwrap_or(u32::MAX), ..start }
    }

    fn add_source(&mut self, path: &Path) -> FileId {
        let file = FileId(u16::try_from(self.sources.len()).unwrap_or(u16::MAX));
        self.problems.files.push(self.display(path));
        self.sources.push(Source { path: path.to_owned(), text: None, lines: None });
        self.by_path.insert(path.to_owned(), file);
        file
    }
}

/// Counts the keys and values of a tree, including the root.
pub(crate) fn count(node: &Node) -> usize {
    match &node.value {
        Value::Null | Value::Scalar { .. } => 1,
        Value::List(items) => 1 + items.iter().map(count).sum::<usize>(),
        Value::Map(entries) => {
            1 + entries.iter().map(|entry| 1 + count(&entry.value)).sum::<usize>()
        }
    }
}
