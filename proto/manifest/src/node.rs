//! A YAML tree with source positions.

/// Index of a file in the list of sources of one load.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FileId(pub u16);

/// A position in a source file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    pub file: FileId,
    /// Counts from 1. Line 0 refers to the whole file.
    pub line: u32,
    /// Counts characters, from 1.
    pub column: u32,
}

/// A YAML value with its position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub value: Value,
    /// Start of the value. Values copied by an alias, a merge key, `extends` or `include` keep
    /// their original position.
    pub at: Position,
}

/// The content of a node, with anchors, aliases and merge keys already resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// An omitted value, `null` or `~`.
    Null,
    /// Any other scalar. The field that contains it determines its type.
    Scalar {
        /// The text, unescaped.
        text: String,
        /// True if unquoted, so that `true` or `3` may be a boolean or a number.
        plain: bool,
    },
    List(Vec<Node>),
    /// Entries in source order, with unique keys.
    Map(Vec<Entry>),
}

/// One key of a map and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub key: String,
    pub key_at: Position,
    pub value: Node,
}

impl Node {
    /// Returns the value of `key` if this is a map that contains it.
    pub fn get(&self, key: &str) -> Option<&Node> {
        self.entry(key).map(|entry| &entry.value)
    }

    /// Returns the entry for `key` if this is a map that contains it.
    pub fn entry(&self, key: &str) -> Option<&Entry> {
        self.entries().iter().find(|entry| entry.key == key)
    }

    /// Returns the text if this is a scalar.
    pub fn text(&self) -> Option<&str> {
        if let Value::Scalar { text, .. } = &self.value { Some(text) } else { None }
    }

    /// Returns the items of a list, or an empty slice for any other value.
    pub fn items(&self) -> &[Node] {
        if let Value::List(items) = &self.value { items } else { &[] }
    }

    /// Returns the entries of a map, or an empty slice for any other value.
    pub fn entries(&self) -> &[Entry] {
        if let Value::Map(entries) = &self.value { entries } else { &[] }
    }

    /// Removes a key of a map.
    pub fn remove(&mut self, key: &str) {
        if let Value::Map(entries) = &mut self.value {
            entries.retain(|entry| entry.key != key);
        }
    }

    pub(crate) fn entries_mut(&mut self) -> &mut [Entry] {
        if let Value::Map(entries) = &mut self.value { entries } else { &mut [] }
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Node> {
        self.entries_mut().iter_mut().find(|entry| entry.key == key).map(|entry| &mut entry.value)
    }

    /// Sets the value at a key path, creating intermediate maps, and returns the previous value.
    /// Does nothing if the path runs through a scalar or a list.
    pub fn set(&mut self, path: &[&str], value: Value) -> Option<Value> {
        let Some((key, rest)) = path.split_first() else {
            return Some(std::mem::replace(&mut self.value, value));
        };
        if self.is_null() {
            self.value = Value::Map(Vec::new());
        }
        let Value::Map(entries) = &mut self.value else { return None };
        if entries.iter().all(|entry| entry.key != *key) {
            let value = Node { value: Value::Null, at: self.at };
            entries.push(Entry { key: (*key).to_owned(), key_at: self.at, value });
        }
        entries.iter_mut().find(|entry| entry.key == *key)?.value.set(rest, value)
    }

    /// Returns true if both trees are equal, ignoring positions.
    pub fn same(&self, other: &Node) -> bool {
        match (&self.value, &other.value) {
            (Value::List(a), Value::List(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.same(b))
            }
            (Value::Map(a), Value::Map(b)) => {
                let equal = |(a, b): (&Entry, &Entry)| a.key == b.key && a.value.same(&b.value);
                a.len() == b.len() && a.iter().zip(b).all(equal)
            }
            (a, b) => a == b,
        }
    }

    pub fn is_null(&self) -> bool {
        self.value == Value::Null
    }

    /// Describes the value's type for error messages.
    pub fn kind(&self) -> &'static str {
        match self.value {
            Value::Null => "nothing",
            Value::Scalar { .. } => "text",
            Value::List(_) => "a list",
            Value::Map(_) => "a map",
        }
    }
}
