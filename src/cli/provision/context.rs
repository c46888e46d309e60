//! Saves a new node as a server in the context of its cluster.

use super::Summary;
use crate::Failure;
use crate::connect::client::Client;
use crate::connect::contexts::{self, Context, Contexts};
use crate::connect::server::Server;
use crate::connect::ssh::Destination;

/// Adds the first node to the context of its cluster, and selects that context. Returns its name.
pub(super) fn make_current(summary: &Summary, node: &Destination) -> Result<String, Failure> {
    Contexts::update(|all| {
        let name = add(all, None, summary, &[node.to_string()]);
        all.current = Some(name.clone());
        Ok(name)
    })
}

/// Adds a node to the context that `client` uses, or else to that of its cluster. Returns its name.
pub(super) fn extend(
    summary: &Summary,
    client: &Client,
    node: &Destination,
) -> Result<String, Failure> {
    let member = match client.server() {
        Server::Ssh(member) => Some(member.to_string()),
        // A socket is of no use elsewhere, and TLS would need the caller's token to be stored.
        _ => None,
    };
    let servers: Vec<String> = member.into_iter().chain([node.to_string()]).collect();
    Contexts::update(|all| Ok(add(all, client.context(), summary, &servers)))
}

/// Adds the missing `servers` to a context, which is created if necessary. The last one is the
/// new node's. Returns the name of the context.
fn add(all: &mut Contexts, used: Option<&str>, summary: &Summary, servers: &[String]) -> String {
    let cluster_id = Some(summary.cluster_id.clone());
    // A context with a token may be limited on purpose, and SSH has all rights.
    let used = used.filter(|name| all.find(name).is_some_and(|context| context.token.is_none()));
    let is_wanted = |context: &Context| match used {
        Some(name) => context.name == name,
        None => context.cluster_id == cluster_id && context.token.is_none(),
    };
    let index = all.contexts.iter().position(is_wanted).unwrap_or_else(|| {
        let name = free_name(all, &summary.name);
        all.contexts.push(Context { name, cluster_id, ..Context::default() });
        all.contexts.len() - 1
    });
    let context = &mut all.contexts[index];
    for server in servers {
        if !context.servers.contains(server) {
            context.servers.push(server.clone());
        }
    }
    if let Some(own) = servers.last() {
        context.nodes.insert(summary.node.clone(), own.clone());
    }
    context.name.clone()
}

/// Returns the cluster's name, with a number if a context has it. Any text may name a cluster.
fn free_name(all: &Contexts, cluster: &str) -> String {
    let is_valid = |name: &str| contexts::check_name(name).is_ok();
    let base = if is_valid(&format!("{cluster}-99")) { cluster } else { "cluster" };
    let mut name = base.to_owned();
    for number in 2.. {
        if name != contexts::DEFAULT && all.find(&name).is_none() {
            break;
        }
        name = format!("{base}-{number}");
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_has_one_context_and_each_server_is_listed_once() {
        let mut all = Contexts::default();
        let mut add = |used, id: &str, name: &str, server: &str| {
            let summary =
                Summary { cluster_id: id.into(), name: name.into(), ..Summary::default() };
            add(&mut all, used, &summary, &[server.to_owned()])
        };
        assert_eq!(add(None, "1", "home", "ssh://a"), "home");
        assert_eq!(add(None, "1", "home", "ssh://a"), "home");
        assert_eq!(add(Some("home"), "1", "home", "ssh://b"), "home");
        assert_eq!(add(None, "2", "home", "ssh://c"), "home-2");
        assert_eq!(add(None, "3", "my home", "ssh://d"), "cluster");
        assert_eq!(add(None, "4", "default", "ssh://e"), "default-2");
        assert_eq!(all.contexts[0].servers, ["ssh://a", "ssh://b"]);
    }

    #[test]
    fn a_context_with_a_token_gets_no_ssh_server() {
        let mut all = Contexts::default();
        let token = Some(jaco_model::spec::SecretText::new("0".repeat(64)));
        all.contexts.push(Context { name: "prod".into(), token, ..Context::default() });
        let summary = Summary { cluster_id: "1".into(), name: "prod".into(), ..Summary::default() };
        assert_eq!(add(&mut all, Some("prod"), &summary, &["ssh://b".to_owned()]), "prod-2");
        assert!(all.contexts[0].servers.is_empty());
    }
}
