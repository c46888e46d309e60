//! Compares the health of a node before and after a restart of its daemon.

use jaco_cli::exports::cluster_view::own_node;
use jaco_endpoints::view::{ClusterView, MeshPath, NodeCondition, NodeState};

/// A daemon's reply to the question for its cluster.
#[derive(Clone, Debug, Default)]
pub(super) enum Health {
    #[default]
    Silent,
    /// It responds with this error, as a fenced or starting node does.
    Refuses(String),
    Serves(Box<ClusterView>),
}

/// The first thing that held before a restart and does not hold after it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Unmet {
    /// A stable word for scripts.
    pub(super) gate: &'static str,
    /// Completes "the new daemon …".
    pub(super) reason: String,
}

impl Unmet {
    pub(super) fn new(gate: &'static str, reason: impl Into<String>) -> Unmet {
        Unmet { gate, reason: reason.into() }
    }
}

impl Health {
    pub(super) fn view(&self) -> Option<&ClusterView> {
        match self {
            Health::Serves(view) => Some(view),
            Health::Silent | Health::Refuses(_) => None,
        }
    }

    /// Checks that no proxy of the new daemon has failed. Waiting for the next one would be of no use:
    /// clients have lost their connections, or the old proxy is about to retire.
    pub(super) fn has_kept_proxy(&self, before: &Health) -> Result<(), Unmet> {
        if !before.view().is_some_and(has_serving_proxy) {
            return Ok(());
        }
        let mut children = self.view().into_iter().flat_map(|view| &view.children);
        let proxy = children.find(|child| child.name == "proxy");
        match proxy.and_then(|proxy| proxy.failure.as_ref()) {
            Some(cause) => Err(Unmet::new("proxy", format!("has a proxy that fails ({cause})"))),
            None => Ok(()),
        }
    }

    /// Checks that all holds that held `before`. `host` is the configured name of the node.
    pub(super) fn matches(&self, before: &Health, host: &str, version: &str) -> Result<(), Unmet> {
        let (before, now) = match (before, self) {
            (Health::Serves(before), Health::Serves(now)) => (before, now),
            (Health::Serves(_), Health::Refuses(why)) => {
                return Err(Unmet::new("api", format!("refuses requests ({why})")));
            }
            (Health::Serves(_) | Health::Refuses(_), Health::Silent) => {
                return Err(Unmet::new("api", "does not respond"));
            }
            _ => return Ok(()),
        };
        let require = |holds: &dyn Fn(&ClusterView) -> bool, gate, reason: &str| {
            if holds(before) && !holds(now) { Err(Unmet::new(gate, reason)) } else { Ok(()) }
        };
        require(&|view| view.initialized, "member", "has not found its cluster")?;
        for child in now.children.iter().filter(|child| !child.running) {
            let runs = |view: &ClusterView| view.children.iter().all(|child| child.running);
            require(&runs, "children", &format!("has a failed {}", child.name))?;
        }
        require(&|view| view.key_error.is_none(), "content", "cannot open the content store")?;
        // Without a majority, a node cannot report, and the state says nothing new about it.
        let has_majority = |view: &ClusterView| {
            view.quorum.is_some_and(|quorum| quorum.healthy > quorum.voters / 2)
        };
        if !has_majority(before) {
            return Ok(());
        }
        require(&|view| view.leader.is_some(), "leader", "finds no leader")?;
        require(&has_serving_proxy, "proxy", "has no proxy that serves its routes")?;
        let Some(old) = own_node(before, host).filter(|node| node.state == NodeState::Ready) else {
            return Ok(());
        };
        let new = now.nodes.iter().find(|node| node.hostname == old.hostname);
        let Some(new) =
            new.filter(|node| node.state == NodeState::Ready && node.version == version)
        else {
            return Err(Unmet::new("ready", "does not become a ready node"));
        };
        let is_lost = |condition: &&NodeCondition| {
            condition.is_unavailability() && !old.conditions.contains(condition)
        };
        if let Some(condition) = new.conditions.iter().find(is_lost) {
            return Err(Unmet::new("conditions", format!("reports {condition}")));
        }
        let has_path = |view: &ClusterView| {
            let mut paths =
                view.nodes.iter().filter_map(|node| node.wireguard.as_ref()?.path.as_ref());
            paths.any(|path| *path == MeshPath::Ok)
        };
        require(&has_path, "mesh", "reaches no other node through the mesh")
    }
}

fn has_serving_proxy(view: &ClusterView) -> bool {
    view.proxy.as_ref().is_some_and(|proxy| proxy.serving.is_some())
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{
        ChildView, MeshNodeView, NodeView, ProxyView, QuorumView, ServingProxyView,
    };

    fn healthy() -> ClusterView {
        let node = |name: &str| NodeView {
            hostname: name.to_owned(),
            state: NodeState::Ready,
            version: "v2".to_owned(),
            ..NodeView::default()
        };
        let wireguard = Some(MeshNodeView { path: Some("ok".into()), ..MeshNodeView::default() });
        let other = NodeView { last_contact_seconds: Some(0), wireguard, ..node("b") };
        let serving = Some(ServingProxyView { pid: 7, version: "v2".to_owned() });
        ClusterView {
            proxy: Some(ProxyView { serving, retired: Vec::new() }),
            initialized: true,
            leader: Some("b".to_owned()),
            quorum: Some(QuorumView { voters: 1, healthy: 1, can_lose: 0 }),
            nodes: vec![node("a"), other],
            children: vec![ChildView { running: true, ..ChildView::default() }],
            ..ClusterView::default()
        }
    }

    fn with(change: fn(&mut ClusterView)) -> Health {
        let mut view = healthy();
        change(&mut view);
        Health::Serves(Box::new(view))
    }

    fn unmet(before: &Health, now: &Health) -> Option<&'static str> {
        now.matches(before, "renamed", "v2").err().map(|unmet| unmet.gate)
    }

    #[test]
    fn a_fault_fails_the_gate_only_if_it_is_new() {
        for (gate, faulty) in [
            ("api", Health::Silent),
            ("api", Health::Refuses("fenced".into())),
            ("member", with(|view| *view = ClusterView::default())),
            ("children", with(|view| view.children[0].running = false)),
            ("leader", with(|view| (view.leader, view.quorum) = (None, None))),
            ("proxy", with(|view| view.proxy = Some(ProxyView::default()))),
            ("ready", with(|view| view.nodes[0].state = "down".into())),
            ("conditions", with(|view| view.nodes[0].conditions.push("engine_unavailable".into()))),
            ("mesh", with(|view| view.nodes[1].wireguard = None)),
        ] {
            assert_eq!(unmet(&with(|_| {}), &faulty), Some(gate));
            assert_eq!(unmet(&faulty, &faulty), None, "{gate}");
            assert_eq!(unmet(&faulty, &with(|_| {})), None, "{gate}");
        }
    }

    #[test]
    fn the_cluster_must_learn_the_new_version_unless_it_has_no_majority() {
        let old = with(|view| view.nodes[0].version = "v1".into());
        assert_eq!(unmet(&old, &old), Some("ready"));
        let cut_off =
            with(|view| view.quorum = Some(QuorumView { voters: 3, healthy: 1, can_lose: 0 }));
        assert_eq!(unmet(&cut_off, &old), None);
    }

    #[test]
    fn the_exit_of_a_proxy_is_final_even_if_another_serves() {
        let restarted = with(|view| {
            view.children[0].name = "proxy".to_owned();
            view.children[0].failure = Some("exit status: 1".to_owned());
        });
        let gate = |before, now: &Health| now.has_kept_proxy(&before).err().map(|unmet| unmet.gate);
        assert_eq!(gate(with(|_| {}), &restarted), Some("proxy"));
        assert_eq!(gate(with(|view| view.proxy = Some(ProxyView::default())), &restarted), None);
        assert_eq!(gate(Health::Silent, &restarted), None);
        assert_eq!(gate(restarted, &with(|_| {})), None);
        let other = with(|view| view.children[0].failure = Some("a panic".to_owned()));
        assert_eq!(gate(with(|_| {}), &other), None);
    }

    #[test]
    fn conditions_of_the_host_are_not_blamed_on_the_daemon() {
        let full = with(|view| view.nodes[0].conditions.push("disk_pressure".into()));
        assert_eq!(unmet(&with(|_| {}), &full), None);
    }
}
