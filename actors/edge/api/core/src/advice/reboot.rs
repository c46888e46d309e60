//! Names the hosts whose updates take effect only with a reboot.

use jaco_endpoints::view::{Advice, AdviceTopic};
use jaco_model::NodeId;
use jaco_model::prose::list;
use jaco_state::State;
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn advise(state: &State, reasons: &BTreeMap<NodeId, String>) -> Option<Advice> {
    let mut hosts = BTreeSet::new();
    for node in state.nodes.values() {
        hosts.extend(reasons.get(&node.id).map(|reason| format!("{} ({reason})", node.name)));
    }
    if hosts.is_empty() {
        return None;
    }
    let message = format!("A reboot is due on {}.", list(hosts));
    let advice = Advice::notice(AdviceTopic::Reboot, message);
    // `jaco cluster reboot` refuses to reboot the host on which it runs.
    if state.nodes.len() == 1 {
        let text = "The only node needs no preparation, so run this on its host";
        return Some(advice.step(text, ["sudo systemctl reboot"]));
    }
    Some(advice.step("Reboot one host after the other", ["jaco cluster reboot --if-needed"]))
}
