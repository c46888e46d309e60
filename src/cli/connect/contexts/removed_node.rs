//! Takes a removed node out of the contexts of its cluster.

use super::{Context, Contexts};
use crate::connect::server::{Server, host_and_port};
use crate::output::notice;
use crate::{Failure, Globals};
use jaco_endpoints::view::{ClusterView, NodeView};

/// Removes the servers of the node `name`, and says so. `cluster` is the view from before its
/// removal, and `used` the context of the command. A failure is only a warning, because the node is
/// gone.
pub(crate) fn forget_node(
    globals: &Globals,
    used: Option<&str>,
    cluster: &ClusterView,
    name: &str,
) {
    let Some(node) = cluster.nodes.iter().find(|node| node.hostname == name) else { return };
    let is_of_cluster = |context: &Context| {
        used == Some(context.name.as_str())
            || (context.cluster_id.is_some() && context.cluster_id == cluster.cluster_id)
    };
    let forget = |all: &mut Contexts| -> Result<Vec<String>, Failure> {
        let own = all.contexts.iter_mut().filter(|context| is_of_cluster(context));
        Ok(own.filter_map(|context| context.forget(node)).collect())
    };
    // Nothing is written for a user whose contexts lack the node.
    let Ok(mut loaded) = Contexts::load() else { return };
    if forget(&mut loaded).is_ok_and(|lines| lines.is_empty()) {
        return;
    }
    match Contexts::update(forget) {
        Ok(lines) => lines.iter().for_each(|line| notice(globals, line)),
        Err(failure) => {
            let reason = failure.fault().map(|fault| format!(": {}", fault.message));
            let reason = reason.unwrap_or_default();
            notice(globals, &format!("warning: {name} stays in your contexts{reason}"));
        }
    }
}

impl Context {
    /// Removes the servers of `node`, unless none would be left. Returns the notice for the user.
    fn forget(&mut self, node: &NodeView) -> Option<String> {
        let (gone, left): (Vec<String>, Vec<String>) =
            self.servers.iter().cloned().partition(|server| self.leads_to(server, node));
        if gone.is_empty() {
            return None;
        }
        let name = &self.name;
        if left.is_empty() {
            return Some(format!(
                "warning: the context {name} has no other server than {}; replace it with \
                 `jaco context rm` and `jaco context add`",
                node.hostname
            ));
        }
        self.servers = left;
        self.nodes.remove(&node.hostname);
        Some(format!("Removed {} from the context {name}.", gone.join(" and ")))
    }

    /// Returns true if `server` is recorded as that of `node`, or else has its name or address.
    fn leads_to(&self, server: &str, node: &NodeView) -> bool {
        if let Some((owner, _)) = self.nodes.iter().find(|(_, known)| *known == server) {
            return *owner == node.hostname;
        }
        let host = match server.parse() {
            Ok(Server::Ssh(destination)) => destination.host,
            Ok(Server::Tls(address)) => address.host,
            Ok(Server::Socket(_)) | Err(_) => return false,
        };
        let first_label = host.split('.').next().unwrap_or_default();
        first_label.eq_ignore_ascii_case(&node.hostname)
            || host_and_port(&node.address).is_ok_and(|(advertised, _)| advertised == host)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::contexts::syntax;

    fn node() -> NodeView {
        NodeView { hostname: "b".into(), address: "10.0.0.2:7001".into(), ..NodeView::default() }
    }

    #[test]
    fn a_server_is_recognised_by_its_record_name_or_address() {
        let text = "contexts:
- name: home
  servers: ['ssh://a', 'ssh://alias', 'ssh://b:2201', 'b.example.com:7000', '10.0.0.2:7000']
  nodes: {b: 'ssh://alias', c: 'ssh://b:2201'}
";
        let mut context = syntax::parse(text).unwrap().contexts.remove(0);
        assert!(context.forget(&node()).unwrap().starts_with("Removed ssh://alias and "));
        assert_eq!(context.servers, ["ssh://a", "ssh://b:2201"]);
        assert_eq!(Vec::from_iter(context.nodes.keys()), ["c"]);
        assert_eq!(context.forget(&node()), None);
    }

    #[test]
    fn the_last_server_stays() {
        let mut context = Context { servers: vec!["ssh://b".into()], ..Context::default() };
        assert!(context.forget(&node()).unwrap().starts_with("warning: "));
        assert_eq!(context.servers, ["ssh://b"]);
    }
}
