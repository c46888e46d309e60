//! Authorises commands that peers forward to the leader.
//!
//! The transport has authenticated the sender. A peer may forward its users' commands and reports
//! about itself. Reports about other nodes and leader-only commands are rejected.

use jaco_model::command::{Description, Envelope, Proposer};
use jaco_model::{ErrorCode, Fault, NodeId};

/// The identity of a daemon's own commands.
pub(crate) const SYSTEM: &str = "system";

/// The identity of users on a node's unix socket.
pub(crate) const LOCAL: &str = "local";

/// Checks that `from` may forward this command.
pub(crate) fn check(from: &NodeId, envelope: &Envelope) -> Result<(), Fault> {
    let Description { name, proposer, .. } = envelope.command.describe();
    // The state machine checks that the token is live and has this identity.
    let is_user = envelope.token.is_some() || envelope.identity.as_str() == LOCAL;
    let is_daemon_of = |node: &NodeId| envelope.identity.as_str() == SYSTEM && node == from;
    let is_allowed = match proposer {
        Proposer::User => is_user,
        Proposer::Node(node) => is_daemon_of(node),
        Proposer::UserOrNode(node) => is_user || is_daemon_of(node),
        Proposer::Leader => false,
    };
    if is_allowed {
        return Ok(());
    }
    let message = format!("node {from} may not request {name} as {}", envelope.identity);
    Err(Fault::new(ErrorCode::Forbidden, message).with("identity", from))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::command::Command;
    use jaco_model::entity::{Leaving, NodeFacts, NodeStatus};
    use jaco_model::{Identity, RequestId, WallMs};

    fn envelope(identity: &str, command: Command) -> Envelope {
        let request_id = RequestId(1);
        let at = WallMs(1);
        Envelope {
            request_id,
            at,
            identity: Identity::from(identity),
            os_user: None,
            token: None,
            receipt: None,
            trace: None,
            command,
        }
    }

    fn report(node: &str) -> Command {
        Command::ReportNode {
            node: NodeId::from(node),
            status: NodeStatus::Ready,
            facts: Box::new(NodeFacts::default()),
        }
    }

    #[test]
    fn a_peer_may_forward_only_user_commands_and_its_own_reports() {
        let from = NodeId::from("n1");
        let remove = Command::RemoveNode { node: NodeId::from("n2"), leaving: Leaving::Force };
        let decide = Command::Schedule { based_on: 0, steps: Vec::new() };
        let adopt = |to: &str| Command::AdoptVolume {
            name: "data".to_owned(),
            from: NodeId::from("n0"),
            to: NodeId::from(to),
        };
        for (allowed, identity, command) in [
            (true, "system", adopt("n1")),
            (false, "system", adopt("n2")),
            (true, "local", adopt("n2")),
            (true, "system", report("n1")),
            (false, "system", report("n2")),
            (false, "local", report("n1")),
            (true, "local", remove.clone()),
            (false, "bootstrap", remove.clone()),
            (false, "system", remove),
            (false, "system", decide.clone()),
            (false, "local", decide),
            (false, "local", Command::ForgetNode { node: NodeId::from("n1") }),
        ] {
            let name = command.describe().name;
            let checked = check(&from, &envelope(identity, command));
            assert_eq!(checked.is_ok(), allowed, "{name} as {identity}");
        }
    }
}
