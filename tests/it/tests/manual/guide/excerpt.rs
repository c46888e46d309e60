//! Merges an excerpt into a YAML file as a reader would: mappings merge, all else replaces.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};
use saphyr_parser::{Event, Parser, ScalarStyle};
use serde_json::Value;

/// A YAML value. A scalar is kept as YAML text, so that its type stays.
#[derive(Debug, Clone)]
enum Node {
    Scalar(String),
    Sequence(Vec<Node>),
    Mapping(Vec<(String, Node)>),
}

/// Returns the merged file in block style, without comments and with its aliases resolved.
pub(crate) fn merge(file: &str, excerpt: &str) -> Result<String> {
    let mut merged = parse(file).context("the file")?;
    merged.merge(parse(excerpt).context("the excerpt")?);
    Ok(format!("{}\n", merged.text("").trim_start()))
}

impl Node {
    fn merge(&mut self, excerpt: Node) {
        match (self, excerpt) {
            (Node::Mapping(entries), Node::Mapping(changes)) => {
                for (key, value) in changes {
                    match entries.iter_mut().find(|(present, _)| *present == key) {
                        Some((_, present)) => present.merge(value),
                        None => entries.push((key, value)),
                    }
                }
            }
            (present, excerpt) => *present = excerpt,
        }
    }

    /// Returns the text that follows a key's colon or an item's dash.
    fn text(&self, indentation: &str) -> String {
        let deeper = format!("{indentation}  ");
        let line =
            |start: &str, node: &Node| format!("\n{indentation}{start}{}", node.text(&deeper));
        match self {
            Node::Scalar(text) => format!(" {text}"),
            Node::Sequence(items) if items.is_empty() => " []".to_owned(),
            Node::Sequence(items) => items.iter().map(|item| line("-", item)).collect(),
            Node::Mapping(entries) if entries.is_empty() => " {}".to_owned(),
            Node::Mapping(entries) => {
                entries.iter().map(|(key, value)| line(&format!("{key}:"), value)).collect()
            }
        }
    }
}

fn parse(text: &str) -> Result<Node> {
    let mut events = Vec::new();
    for event in Parser::new_from_str(text) {
        events.push(event?.0);
    }
    let mut tree = Tree { events: events.into_iter(), anchors: BTreeMap::new() };
    tree.next_node()?.context("it is empty")
}

/// Builds nodes from the events of the parser.
struct Tree<'a> {
    events: std::vec::IntoIter<Event<'a>>,
    anchors: BTreeMap<usize, Node>,
}

impl Tree<'_> {
    /// Returns `None` at the end of a collection or of the document.
    fn next_node(&mut self) -> Result<Option<Node>> {
        let (anchor, node) = match self.events.next() {
            Some(Event::StreamStart | Event::DocumentStart(_)) => return self.next_node(),
            Some(Event::Alias(anchor)) => return Ok(self.anchors.get(&anchor).cloned()),
            Some(Event::Scalar(text, ScalarStyle::Plain, anchor, _)) => {
                (anchor, Node::Scalar(text.into_owned()))
            }
            // A string of JSON is one of YAML too.
            Some(Event::Scalar(text, _, anchor, _)) => {
                (anchor, Node::Scalar(Value::String(text.into_owned()).to_string()))
            }
            Some(Event::SequenceStart(anchor, _)) => (anchor, Node::Sequence(self.items()?)),
            Some(Event::MappingStart(anchor, _)) => (anchor, Node::Mapping(self.entries()?)),
            _ => return Ok(None),
        };
        self.anchors.insert(anchor, node.clone());
        Ok(Some(node))
    }

    fn items(&mut self) -> Result<Vec<Node>> {
        std::iter::from_fn(|| self.next_node().transpose()).collect()
    }

    fn entries(&mut self) -> Result<Vec<(String, Node)>> {
        let mut entries = Vec::new();
        while let Some(key) = self.next_node()? {
            let Node::Scalar(key) = key else { bail!("a key is no scalar: {key:?}") };
            entries.push((key, self.next_node()?.context("a key has no value")?));
        }
        Ok(entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mappings_merge_and_all_else_replaces() {
        let file = "web: {image: a, ports: [1, 2], deploy: {replicas: 3}}\n";
        let excerpt = "# compose.yaml (excerpt)\nweb:\n  image: b\n  ports: []\ndb: {}\n";
        let merged = "web:\n  image: b\n  ports: []\n  deploy:\n    replicas: 3\ndb: {}\n";
        assert_eq!(merge(file, excerpt).unwrap(), merged);
    }

    #[test]
    fn scalars_keep_their_types_and_aliases_their_values() {
        let file = "a: &port '80'\nb: [*port, {c: no}]\nd: |\n  text\n";
        let merged = "a: \"80\"\nb:\n  - \"80\"\n  -\n    c: no\nd: \"text\\n\"\ne: 80\n";
        assert_eq!(merge(file, "e: 80").unwrap(), merged);
    }
}
