//! Builds the tree from parser events, resolving aliases and merge keys and enforcing the limits.
//!
//! Each key and value counts against [`MAX_NODES`]. An alias counts as the size of its target and
//! is checked before the copy is made. Anchored values have a separate limit.

use super::{
    MAX_DEPTH, MAX_KEY_CHARS, MAX_NODES, MergeTag, MergeTags, Parsed, TOO_MANY_NODES, syntax,
};
use crate::emit::is_plain;
use crate::node::{Entry, FileId, Node, Position, Value};
use crate::problem::Problem;
use saphyr_parser::{ScalarStyle, Tag};
use std::collections::{BTreeMap, HashSet};

/// Maximum number of nodes stored for anchors.
const MAX_ANCHORED: usize = 4 * MAX_NODES;
/// Prefix of the standard YAML tags.
const CORE: &str = "tag:yaml.org,2002:";

/// A finished node with its size.
#[derive(Clone, Debug)]
struct SizedNode {
    node: Node,
    /// Number of keys and values, including the node itself.
    size: usize,
    /// Nesting depth of maps and lists.
    height: usize,
}

/// A map or list that is still being read.
#[derive(Debug)]
struct Frame {
    at: Position,
    anchor: usize,
    size: usize,
    height: usize,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    List(Vec<Node>),
    Map(MapFrame),
}

#[derive(Debug, Default)]
struct MapFrame {
    entries: Vec<Entry>,
    /// Entries from `<<`. Explicit keys override them regardless of order.
    merged: Vec<Entry>,
    keys: HashSet<String>,
    key: Option<Key>,
}

#[derive(Debug)]
struct Key {
    text: String,
    at: Position,
    is_merge: bool,
}

/// The effect of a tag on its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cast {
    AsWritten,
    Text,
    Null,
    MergeKey,
}

/// Collects the events of one document.
#[derive(Debug)]
pub(super) struct Builder {
    file: FileId,
    documents: usize,
    nodes: usize,
    anchored: usize,
    anchors: BTreeMap<usize, SizedNode>,
    frames: Vec<Frame>,
    root: Option<Node>,
    merge_tags: MergeTags,
}

impl Builder {
    pub(super) fn new(file: FileId) -> Builder {
        Builder {
            file,
            documents: 0,
            nodes: 0,
            anchored: 0,
            anchors: BTreeMap::new(),
            frames: Vec::new(),
            root: None,
            merge_tags: MergeTags::new(),
        }
    }

    /// Handles the start of a document. Only one document is allowed.
    pub(super) fn document(&mut self, at: Position) -> Result<(), Problem> {
        self.documents += 1;
        if self.documents > 1 {
            return Err(syntax(at, "more than one document in the file"));
        }
        Ok(())
    }

    pub(super) fn scalar(
        &mut self,
        text: &str,
        style: ScalarStyle,
        anchor: usize,
        tag: Option<&Tag>,
        at: Position,
    ) -> Result<(), Problem> {
        self.charge(1, at)?;
        if text.contains('\0') {
            return Err(syntax(at, "text with a NUL character"));
        }
        let is_key = self.expects_key();
        let (cast, merge_tag) = self.read_tag(tag, at)?;
        if is_key && merge_tag.is_some() {
            return Err(syntax(at, "a merge tag must come before a value, not before a key"));
        }
        let plain = style == ScalarStyle::Plain && cast != Cast::Text;
        if is_key {
            self.keep_anchor(anchor, &scalar_node(at, text, plain))?;
            let is_merge = cast == Cast::MergeKey || (plain && text == "<<");
            return self.key(text.to_owned(), is_merge, at);
        }
        let sized = match cast {
            Cast::Null => null_node(at),
            Cast::AsWritten if plain && is_null_word(text) => null_node(at),
            Cast::AsWritten | Cast::Text | Cast::MergeKey => scalar_node(at, text, plain),
        };
        self.keep_anchor(anchor, &sized)?;
        self.value(sized)
    }

    pub(super) fn alias(&mut self, anchor: usize, at: Position) -> Result<(), Problem> {
        // The parser rejects unknown anchors, so a missing one belongs to a value that is still
        // open.
        let Some(sized) = self.anchors.get(&anchor) else {
            return Err(syntax(at, "the alias is inside the value it refers to"));
        };
        let size = sized.size;
        let height = sized.height;
        self.charge(size, at)?;
        self.check_depth(height, at)?;
        let Some(sized) = self.anchors.get(&anchor).cloned() else {
            return Ok(());
        };
        if !self.expects_key() {
            return self.value(sized);
        }
        match sized.node.value {
            Value::Scalar { text, .. } => self.key(text, false, at),
            Value::Null | Value::List(_) | Value::Map(_) => Err(syntax(at, "a key must be text")),
        }
    }

    pub(super) fn list(
        &mut self,
        anchor: usize,
        tag: Option<&Tag>,
        at: Position,
    ) -> Result<(), Problem> {
        self.open(anchor, tag, at, Kind::List(Vec::new()))
    }

    pub(super) fn map(
        &mut self,
        anchor: usize,
        tag: Option<&Tag>,
        at: Position,
    ) -> Result<(), Problem> {
        self.open(anchor, tag, at, Kind::Map(MapFrame::default()))
    }

    /// Closes the innermost map or list.
    pub(super) fn end(&mut self) -> Result<(), Problem> {
        let Some(frame) = self.frames.pop() else {
            return Ok(());
        };
        let value = match frame.kind {
            Kind::List(items) => Value::List(items),
            Kind::Map(mut map) => {
                for entry in map.merged {
                    if !map.keys.contains(&entry.key) {
                        map.keys.insert(entry.key.clone());
                        map.entries.push(entry);
                    }
                }
                Value::Map(map.entries)
            }
        };
        let node = Node { value, at: frame.at };
        let sized = SizedNode { node, size: frame.size, height: frame.height };
        self.keep_anchor(frame.anchor, &sized)?;
        self.value(sized)
    }

    pub(super) fn finish(self) -> Parsed {
        let start = Position { file: self.file, line: 1, column: 1 };
        let root = self.root.unwrap_or(Node { value: Value::Null, at: start });
        Parsed { root, merge_tags: self.merge_tags }
    }

    fn open(
        &mut self,
        anchor: usize,
        tag: Option<&Tag>,
        at: Position,
        kind: Kind,
    ) -> Result<(), Problem> {
        if self.expects_key() {
            return Err(syntax(at, "a key must be text"));
        }
        self.charge(1, at)?;
        self.check_depth(1, at)?;
        let (cast, _) = self.read_tag(tag, at)?;
        if cast != Cast::AsWritten {
            return Err(syntax(at, "this tag cannot be applied to a map or a list"));
        }
        self.frames.push(Frame { at, anchor, size: 1, height: 1, kind });
        Ok(())
    }

    /// Returns true if the next scalar is a key.
    fn expects_key(&self) -> bool {
        match self.frames.last().map(|frame| &frame.kind) {
            Some(Kind::Map(map)) => map.key.is_none(),
            Some(Kind::List(_)) | None => false,
        }
    }

    fn key(&mut self, text: String, is_merge: bool, at: Position) -> Result<(), Problem> {
        if text.chars().count() > MAX_KEY_CHARS {
            return Err(syntax(at, format!("a key is longer than {MAX_KEY_CHARS} characters")));
        }
        if text.chars().any(|c| c.is_control() || matches!(c, '\u{feff}' | '\u{2028}' | '\u{2029}'))
        {
            return Err(syntax(at, "a key has a control character"));
        }
        let path = self.path();
        let Some(Frame { kind: Kind::Map(map), size, .. }) = self.frames.last_mut() else {
            return Ok(());
        };
        if !map.keys.insert(if is_merge { "<<".to_owned() } else { text.clone() }) {
            let mut problem = syntax(at, format!("duplicate key \"{text}\""));
            problem.path = path;
            return Err(problem);
        }
        *size += 1;
        map.key = Some(Key { text, at, is_merge });
        Ok(())
    }

    fn value(&mut self, sized: SizedNode) -> Result<(), Problem> {
        let Some(frame) = self.frames.last_mut() else {
            self.root = Some(sized.node);
            return Ok(());
        };
        frame.size += sized.size;
        frame.height = frame.height.max(sized.height + 1);
        match &mut frame.kind {
            Kind::List(items) => items.push(sized.node),
            Kind::Map(map) => match map.key.take() {
                Some(key) if key.is_merge => merge_into(&mut map.merged, sized.node)?,
                Some(key) => {
                    map.entries.push(Entry { key: key.text, key_at: key.at, value: sized.node });
                }
                None => {}
            },
        }
        Ok(())
    }

    fn charge(&mut self, nodes: usize, at: Position) -> Result<(), Problem> {
        self.nodes = self.nodes.saturating_add(nodes);
        if self.nodes > MAX_NODES {
            return Err(syntax(at, TOO_MANY_NODES));
        }
        Ok(())
    }

    fn check_depth(&self, height: usize, at: Position) -> Result<(), Problem> {
        if self.frames.len() + height > MAX_DEPTH {
            return Err(syntax(at, format!("nested deeper than {MAX_DEPTH} levels")));
        }
        Ok(())
    }

    fn keep_anchor(&mut self, anchor: usize, sized: &SizedNode) -> Result<(), Problem> {
        // The parser uses id 0 for values without an anchor.
        if anchor == 0 {
            return Ok(());
        }
        self.anchored += sized.size;
        if self.anchored > MAX_ANCHORED {
            return Err(syntax(sized.node.at, "too much content under anchors"));
        }
        self.anchors.insert(anchor, sized.clone());
        Ok(())
    }

    fn read_tag(
        &mut self,
        tag: Option<&Tag>,
        at: Position,
    ) -> Result<(Cast, Option<MergeTag>), Problem> {
        let Some(tag) = tag else {
            return Ok((Cast::AsWritten, None));
        };
        let full = format!("{}{}", tag.handle, tag.suffix);
        let merge_tag = match full.as_str() {
            "!reset" => Some(MergeTag::Reset),
            "!override" => Some(MergeTag::Override),
            _ => None,
        };
        if let Some(merge_tag) = merge_tag {
            self.merge_tags.insert(at, merge_tag);
            return Ok((Cast::AsWritten, Some(merge_tag)));
        }
        let cast = match full.strip_prefix(CORE).unwrap_or(&full) {
            "str" | "!" => Cast::Text,
            "null" => Cast::Null,
            "merge" => Cast::MergeKey,
            "int" | "float" | "bool" | "map" | "seq" => Cast::AsWritten,
            _ => return Err(syntax(at, format!("unknown tag `{tag}`"))),
        };
        Ok((cast, None))
    }

    /// Returns the path of the current map, for the duplicate key error.
    fn path(&self) -> String {
        let mut path = String::new();
        let outer = self.frames.split_last().map_or(&[][..], |(_, outer)| outer);
        for frame in outer {
            match &frame.kind {
                Kind::List(items) => path.push_str(&format!("[{}]", items.len())),
                Kind::Map(map) => {
                    if !path.is_empty() {
                        path.push('.');
                    }
                    path.push_str(map.key.as_ref().map_or("", |key| &key.text));
                }
            }
        }
        path
    }
}

/// Appends the entries of a `<<` value: a map or a list of maps. Earlier maps take precedence,
/// because only the first entry for each key is kept.
fn merge_into(merged: &mut Vec<Entry>, node: Node) -> Result<(), Problem> {
    let at = node.at;
    match node.value {
        Value::Map(entries) => merged.extend(entries),
        Value::List(items) => {
            for item in items {
                let Value::Map(entries) = item.value else {
                    return Err(syntax(item.at, "`<<` takes a map or a list of maps"));
                };
                merged.extend(entries);
            }
        }
        Value::Null | Value::Scalar { .. } => {
            return Err(syntax(at, "`<<` takes a map or a list of maps"));
        }
    }
    Ok(())
}

fn null_node(at: Position) -> SizedNode {
    SizedNode { node: Node { value: Value::Null, at }, size: 1, height: 0 }
}

fn scalar_node(at: Position, text: &str, plain: bool) -> SizedNode {
    // Text that needs quotes when emitted cannot be a number or boolean. Treating it as quoted
    // loses nothing and lets every tree round-trip.
    let value = Value::Scalar { text: text.to_owned(), plain: plain && is_plain(text) };
    SizedNode { node: Node { value, at }, size: 1, height: 0 }
}

fn is_null_word(text: &str) -> bool {
    matches!(text, "" | "~" | "null" | "Null" | "NULL")
}
