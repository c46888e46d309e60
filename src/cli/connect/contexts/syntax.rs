//! Parses `contexts.yaml`. An error has its line, and quotes no value, which may be a token.
//!
//! Unknown keys are ignored, because a newer release may have written them.

use super::{Context, Contexts, FILE_NAME};
use jaco_manifest::Problem;
use jaco_manifest::node::{Entry, Node, Value};
use jaco_model::spec::SecretText;

pub(super) fn parse(text: &str) -> Result<Contexts, String> {
    let document = jaco_manifest::parse_document(text, FILE_NAME).map_err(|problems| {
        let describe = |problem: &Problem| format!("line {}: {}", problem.at.line, problem.message);
        problems.errors.first().map(describe).unwrap_or_default()
    })?;
    if !matches!(document.value, Value::Map(_) | Value::Null) {
        return Err(fault(&document, "expected the keys current and contexts"));
    }
    let contexts = list(&document, "contexts")?.unwrap_or_default();
    Ok(Contexts {
        current: optional_text(&document, "current")?,
        contexts: contexts.iter().map(context).collect::<Result<_, _>>()?,
    })
}

fn context(node: &Node) -> Result<Context, String> {
    let lacks = |key: &str| fault(node, &format!("the context lacks the key {key}"));
    let name = optional_text(node, "name")?.ok_or_else(|| lacks("name"))?;
    let servers = list(node, "servers")?.ok_or_else(|| lacks("servers"))?;
    let nodes = value_of(node, "nodes").map_or(&[][..], Node::entries);
    let server_of = |entry: &Entry| Ok((entry.key.clone(), text(&entry.value, "nodes")?));
    Ok(Context {
        name,
        nodes: nodes.iter().map(server_of).collect::<Result<_, String>>()?,
        servers: servers.iter().map(|server| text(server, "servers")).collect::<Result<_, _>>()?,
        cluster_id: optional_text(node, "cluster_id")?,
        ca_pem: optional_text(node, "ca_pem")?,
        ca_digest: optional_text(node, "ca_digest")?,
        identity: optional_text(node, "identity")?,
        token: optional_text(node, "token")?.map(SecretText::new),
    })
}

fn list<'a>(map: &'a Node, key: &str) -> Result<Option<&'a [Node]>, String> {
    let Some(node) = value_of(map, key) else { return Ok(None) };
    match &node.value {
        Value::List(items) => Ok(Some(items)),
        _ => Err(fault(node, &format!("{key}: expected a list, found {}", node.kind()))),
    }
}

fn optional_text(map: &Node, key: &str) -> Result<Option<String>, String> {
    value_of(map, key).map(|node| text(node, key)).transpose()
}

fn text(node: &Node, key: &str) -> Result<String, String> {
    let no_text = || fault(node, &format!("{key}: expected text, found {}", node.kind()));
    node.text().map(str::to_owned).ok_or_else(no_text)
}

fn value_of<'a>(map: &'a Node, key: &str) -> Option<&'a Node> {
    map.get(key).filter(|node| !node.is_null())
}

fn fault(node: &Node, message: &str) -> String {
    format!("line {}: {message}", node.at.line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_has_its_line_and_cause() {
        for (text, expected) in [
            ("\n- name: a", "line 2: expected the keys current and contexts"),
            ("current: a\ncontexts: {name: a}", "line 2: contexts: expected a list, found a map"),
            ("contexts:\n- servers: [a]", "line 2: the context lacks the key name"),
            ("contexts:\n- name: a\n  server: b", "line 2: the context lacks the key servers"),
            ("contexts:\n- name: a\n  servers: b", "line 3: servers: expected a list, found text"),
            ("current: a\ncurrent: b", "line 2: duplicate key \"current\""),
            ("\ncurrent: [a]", "line 2: current: expected text, found a list"),
        ] {
            assert_eq!(parse(text).unwrap_err(), expected);
        }
    }

    #[test]
    fn a_file_whose_contexts_are_commented_out_has_none() {
        for text in ["", "# contexts: []\n", "contexts:\n# - name: a\n"] {
            assert!(parse(text).unwrap().contexts.is_empty(), "{text}");
        }
    }
}
