//! Merges compose trees by the rules of the compose specification.
//!
//! Maps merge by key. Lists are appended, but an item replaces an earlier item with the same
//! identity (mount target, port, secret). A few lists, such as `command`, are replaced entirely.
//! `!reset` removes a field and `!override` replaces it entirely.

use crate::compile::decode::units::split_port;
use crate::emit::emit;
use crate::node::{Entry, Node, Position, Value};
use crate::yaml::{MergeTag, MergeTags};
use std::collections::{BTreeMap, BTreeSet};

/// Merges `over` into `base`. `path` is the key path of both nodes; it is empty for documents.
pub(crate) fn merge(
    base: Node,
    over: Node,
    path: &mut Vec<String>,
    merge_tags: &MergeTags,
) -> Node {
    if merge_tags.get(&over.at) == Some(&MergeTag::Override) {
        return over;
    }
    let rule = rule(path);
    if matches!(rule, Rule::Replace) {
        return over;
    }
    let (base, over) = match rule {
        Rule::Pairs(bare) => (pairs(base, bare), pairs(over, bare)),
        Rule::Names => (names(base, path), names(over, path)),
        Rule::Items(_) => (into_list(base), into_list(over)),
        Rule::Forms(unify) if base.kind() != over.kind() => (unify(base), unify(over)),
        Rule::Standard | Rule::Forms(_) | Rule::Replace => (base, over),
    };
    let at = base.at;
    match (base.value, over.value) {
        (Value::Map(base), Value::Map(over)) if !drivers_differ(path, &base, &over) => {
            Node { value: Value::Map(merge_maps(base, over, path, merge_tags)), at }
        }
        (Value::List(base), Value::List(over)) => {
            let key = if let Rule::Items(key) = rule { key } else { emit };
            Node { value: Value::List(merge_lists(base, over, key)), at }
        }
        (value @ (Value::Map(_) | Value::List(_)), Value::Null) => Node { value, at },
        // Null keeps the base value, except in `environment` and `labels`, where it is a value
        // itself.
        (value, Value::Null) if !is_pair(path) => Node { value, at },
        (_, value) => Node { value, at: over.at },
    }
}

fn is_pair(path: &[String]) -> bool {
    path.split_last().is_some_and(|(_, parent)| matches!(rule(parent), Rule::Pairs(_)))
}

/// Removes the nodes tagged `!reset`. Call this after all merging.
pub(crate) fn drop_resets(node: &mut Node, merge_tags: &MergeTags) {
    let is_kept = |node: &Node| merge_tags.get(&node.at) != Some(&MergeTag::Reset);
    match &mut node.value {
        Value::Null | Value::Scalar { .. } => {}
        Value::List(items) => {
            items.retain(is_kept);
            items.iter_mut().for_each(|item| drop_resets(item, merge_tags));
        }
        Value::Map(entries) => {
            entries.retain(|entry| is_kept(&entry.value));
            entries.iter_mut().for_each(|entry| drop_resets(&mut entry.value, merge_tags));
        }
    }
}

/// The meaning of a `KEY` without a value.
#[derive(Clone, Copy)]
pub(crate) enum BareKey {
    /// The variable of that name, filled in later.
    Variable,
    /// The empty string.
    Empty,
}

/// The merge strategy for one key path.
#[derive(Clone, Copy)]
enum Rule {
    /// Maps merge, lists append without duplicates, and anything else is replaced.
    Standard,
    /// The later value replaces the earlier one entirely.
    Replace,
    /// A map, or a list of `KEY=value`.
    Pairs(BareKey),
    /// A map, or a list of its keys.
    Names,
    /// A list or a single item. Items for which the function returns the same key replace each
    /// other.
    Items(fn(&Node) -> String),
    /// Like `Standard`, after the function has converted both values to the same form.
    Forms(fn(Node) -> Node),
}

fn rule(path: &[String]) -> Rule {
    let path: Vec<&str> = path.iter().map(String::as_str).collect();
    if path.contains(&"x-jaco") && path.last() != Some(&"x-jaco") {
        return Rule::Replace;
    }
    match path.as_slice() {
        ["services", _, "command" | "entrypoint"] | ["services", _, "healthcheck", "test"] => {
            Rule::Replace
        }
        ["services", _, "environment"] | ["services", _, "build", "args"] => {
            Rule::Pairs(BareKey::Variable)
        }
        ["services", _, "annotations" | "sysctls"] | [.., "labels"] => Rule::Pairs(BareKey::Empty),
        ["services", _, "depends_on" | "networks"] => Rule::Names,
        ["services", _, "extra_hosts"] => Rule::Forms(host_lines),
        ["services", _, "build"] => Rule::Forms(build_map),
        ["services", _, "ports"] => Rule::Items(port_key),
        ["services", _, "volumes"] => Rule::Items(volume_key),
        ["services", _, "devices"] => Rule::Items(device_key),
        ["services", _, "secrets" | "configs"] => Rule::Items(object_key),
        [
            "services",
            _,
            "env_file" | "label_file" | "dns" | "dns_search" | "dns_opt" | "tmpfs" | "expose",
        ] => Rule::Items(emit),
        _ => Rule::Standard,
    }
}

/// Returns true if two `logging` maps name different drivers, whose options must not be mixed.
fn drivers_differ(path: &[String], base: &[Entry], over: &[Entry]) -> bool {
    let driver = |entries: &[Entry]| {
        entries.iter().find(|entry| entry.key == "driver").map(|entry| emit(&entry.value))
    };
    path.len() == 3
        && path.last().is_some_and(|key| key == "logging")
        && matches!((driver(base), driver(over)), (Some(a), Some(b)) if a != b)
}

fn merge_maps(
    base: Vec<Entry>,
    over: Vec<Entry>,
    path: &mut Vec<String>,
    merge_tags: &MergeTags,
) -> Vec<Entry> {
    let mut index: BTreeMap<String, usize> = BTreeMap::new();
    let mut result: Vec<Option<Entry>> = Vec::with_capacity(base.len() + over.len());
    for entry in base {
        index.insert(entry.key.clone(), result.len());
        result.push(Some(entry));
    }
    for entry in over {
        let slot = index.get(&entry.key).and_then(|slot| result.get_mut(*slot));
        let is_reset = merge_tags.get(&entry.value.at) == Some(&MergeTag::Reset);
        match slot {
            Some(slot) if is_reset => *slot = None,
            None if is_reset => {}
            Some(slot) => {
                path.push(entry.key.clone());
                *slot = Some(match slot.take() {
                    Some(earlier) => {
                        let value = merge(earlier.value, entry.value, path, merge_tags);
                        Entry { key: earlier.key, key_at: earlier.key_at, value }
                    }
                    None => entry,
                });
                path.pop();
            }
            None => {
                index.insert(entry.key.clone(), result.len());
                result.push(Some(entry));
            }
        }
    }
    result.into_iter().flatten().collect()
}

fn merge_lists(base: Vec<Node>, over: Vec<Node>, key: fn(&Node) -> String) -> Vec<Node> {
    let mut index: BTreeMap<String, usize> = BTreeMap::new();
    for (at, item) in base.iter().enumerate() {
        index.entry(key(item)).or_insert(at);
    }
    let mut result = base;
    for item in over {
        let key = key(&item);
        match index.get(&key).and_then(|at| result.get_mut(*at)) {
            Some(earlier) => *earlier = item,
            None => {
                index.insert(key, result.len());
                result.push(item);
            }
        }
    }
    result
}

/// Converts a list of `KEY=value` to a map. A list with non-scalar items is returned unchanged, for
/// compilation to report.
pub(crate) fn pairs(node: Node, bare: BareKey) -> Node {
    let Value::List(items) = &node.value else {
        return node;
    };
    let mut entries: Vec<Entry> = Vec::new();
    let mut index: BTreeMap<String, usize> = BTreeMap::new();
    for item in items {
        let Value::Scalar { text, .. } = &item.value else {
            return node;
        };
        let (key, value) = match (text.split_once('='), bare) {
            (Some((key, value)), _) => {
                (key, Value::Scalar { text: value.to_owned(), plain: false })
            }
            (None, BareKey::Variable) => (text.as_str(), Value::Null),
            (None, BareKey::Empty) => {
                (text.as_str(), Value::Scalar { text: String::new(), plain: false })
            }
        };
        let value = Node { value, at: item.at };
        let entry = Entry { key: key.to_owned(), key_at: item.at, value };
        match index.get(key).and_then(|at| entries.get_mut(*at)) {
            Some(earlier) => *earlier = entry,
            None => {
                index.insert(key.to_owned(), entries.len());
                entries.push(entry);
            }
        }
    }
    Node { value: Value::Map(entries), at: node.at }
}

/// Converts a list of names to a map from name to the default options.
fn names(node: Node, path: &[String]) -> Node {
    let Value::List(items) = &node.value else {
        return node;
    };
    let is_dependency = path.last().is_some_and(|key| key == "depends_on");
    let mut entries = Vec::new();
    let mut seen = BTreeSet::new();
    for item in items {
        let Value::Scalar { text, .. } = &item.value else {
            return node;
        };
        let value = if is_dependency { started(item.at) } else { Value::Null };
        let value = Node { value, at: item.at };
        let entry = Entry { key: text.clone(), key_at: item.at, value };
        entries.extend(seen.insert(text).then_some(entry));
    }
    Node { value: Value::Map(entries), at: node.at }
}

/// `{condition: service_started}`
fn started(at: Position) -> Value {
    let text = "service_started".to_owned();
    let value = Node { value: Value::Scalar { text, plain: true }, at };
    Value::Map(vec![Entry { key: "condition".to_owned(), key_at: at, value }])
}

/// Converts a map of hosts to a list of `host=address`.
fn host_lines(node: Node) -> Node {
    let Value::Map(entries) = node.value else { return node };
    let mut lines = Vec::new();
    for Entry { key, value, .. } in entries {
        for address in into_list(value).items() {
            let text = format!("{key}={}", address.text().unwrap_or_default());
            lines.push(Node { value: Value::Scalar { text, plain: false }, at: address.at });
        }
    }
    Node { value: Value::List(lines), at: node.at }
}

/// Converts the short form of `build` to `{context: <directory>}`.
fn build_map(value: Node) -> Node {
    if value.text().is_none() {
        return value;
    }
    let at = value.at;
    Node { value: Value::Map(vec![Entry { key: "context".to_owned(), key_at: at, value }]), at }
}

/// Wraps a scalar in a list.
fn into_list(node: Node) -> Node {
    match node.value {
        Value::Scalar { .. } => {
            let at = node.at;
            Node { value: Value::List(vec![node]), at }
        }
        Value::Null | Value::List(_) | Value::Map(_) => node,
    }
}

/// Returns a field of a long form, or the empty string if it is absent.
fn field<'n>(node: &'n Node, key: &str) -> &'n str {
    node.get(key).and_then(Node::text).unwrap_or_default()
}

fn port_key(node: &Node) -> String {
    port_parts(node).join(" ")
}

/// Returns the address, published port, target and protocol of a port in either form.
pub(super) fn port_parts(node: &Node) -> [&str; 4] {
    node.text().map(split_port).unwrap_or_else(|| {
        let protocol = Some(field(node, "protocol")).filter(|p| !p.is_empty()).unwrap_or("tcp");
        [field(node, "host_ip"), field(node, "published"), field(node, "target"), protocol]
    })
}

fn volume_key(node: &Node) -> String {
    let target = match node.text() {
        Some(short) => short.split(':').nth(1).unwrap_or(short),
        None => field(node, "target"),
    };
    target.trim_end_matches('/').to_owned()
}

fn device_key(node: &Node) -> String {
    if node.text().is_some() { volume_key(node) } else { object_key(node) }
}

/// Identifies a secret or config by its target, or else by its name.
fn object_key(node: &Node) -> String {
    let target = Some(field(node, "target")).filter(|target| !target.is_empty());
    node.text().or(target).unwrap_or(field(node, "source")).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::FileId;
    use crate::yaml::parse;

    /// Merges two documents; the result as YAML.
    fn merged(base: &str, over: &str) -> String {
        let base = parse(base.as_bytes(), FileId(0)).unwrap();
        let over = parse(over.as_bytes(), FileId(1)).unwrap();
        let mut merge_tags = base.merge_tags;
        merge_tags.extend(over.merge_tags);
        let mut node = merge(base.root, over.root, &mut Vec::new(), &merge_tags);
        drop_resets(&mut node, &merge_tags);
        emit(&node)
    }

    fn service(base: &str, over: &str, result: &str) {
        let wrap = |text: &str| format!("services:\n  a:\n    {}", text.replace('\n', "\n    "));
        let expected = parse(wrap(result).as_bytes(), FileId(0)).unwrap().root;
        assert_eq!(merged(&wrap(base), &wrap(over)), emit(&expected), "{base}\n{over}");
    }

    #[test]
    fn maps_merge_and_scalars_are_replaced() {
        service("image: a\ninit: true", "image: b\ntty: true", "image: b\ninit: true\ntty: true");
        service(
            "deploy: {replicas: 1}",
            "deploy: {mode: global}",
            "deploy: {replicas: 1, mode: global}",
        );
        service("deploy: {replicas: 1}", "deploy:", "deploy: {replicas: 1}");
    }

    #[test]
    fn environment_and_labels_merge_by_key_in_both_forms() {
        let result = "environment: {A: \"1\", B: \"3\", C: }";
        service("environment: [A=1, B=2]", "environment: [B=3, C]", result);
        service("labels: {a: 1}", "labels: [a=2]", "labels: {a: \"2\"}");
        service("environment: {A: 1}", "environment: {A: }", "environment: {A: }");
        service("labels: [a]", "labels: [b=1]", "labels: {a: '', b: '1'}");
    }

    #[test]
    fn lists_append_and_equal_meanings_replace() {
        service("expose: [1]", "expose: [1, 2]", "expose: [1, 2]");
        service(
            "ports: ['80:80', '81:81']",
            "ports: ['80:80/tcp']",
            "ports: ['80:80/tcp', '81:81']",
        );
        service(
            "volumes: ['a:/x', 'b:/y']",
            "volumes: [{type: volume, source: c, target: /x}]",
            "volumes: [{type: volume, source: c, target: /x}, 'b:/y']",
        );
        service("dns: 1.1.1.1", "dns: [8.8.8.8]", "dns: [1.1.1.1, 8.8.8.8]");
        service("secrets: [a]", "secrets: [a, b]", "secrets: [a, b]");
        service("cap_add: [A]", "cap_add: [B]", "cap_add: [A, B]");
    }

    #[test]
    fn commands_are_replaced() {
        service("command: [a, b]", "command: [c]", "command: [c]");
        service("entrypoint: a", "entrypoint: [c]", "entrypoint: [c]");
        let health = |test: &str| format!("healthcheck: {{test: {test}, retries: 1}}");
        service(&health("[CMD, a]"), "healthcheck: {test: [CMD, b]}", &health("[CMD, b]"));
        service("x-jaco: {hosts: [a]}", "x-jaco: {hosts: [b]}", "x-jaco: {hosts: [b]}");
    }

    #[test]
    fn dependencies_and_networks_merge_as_maps() {
        service(
            "depends_on: [a, b]",
            "depends_on: {b: {condition: service_healthy}}",
            "depends_on: {a: {condition: service_started}, b: {condition: service_healthy}}",
        );
        service("networks: [n]", "networks: {n: {aliases: [x]}}", "networks: {n: {aliases: [x]}}");
    }

    #[test]
    fn logging_options_belong_to_their_driver() {
        let base = "logging: {driver: a, options: {x: 1}}";
        service(base, "logging: {driver: b}", "logging: {driver: b}");
        service(base, "logging: {options: {y: 2}}", "logging: {driver: a, options: {x: 1, y: 2}}");
    }

    #[test]
    fn reset_and_override() {
        service("ports: ['80:80']\nimage: a", "ports: !reset []", "image: a");
        service("ports: ['80:80']", "ports: !override ['81:81']", "ports: ['81:81']");
        service(
            "environment: {A: 1, B: 2}",
            "environment: {A: !reset null}",
            "environment: {B: 2}",
        );
        service("image: a", "tty: !reset true", "image: a");
    }
}
