//! Checks the engine, the defects and the conditions of a node.

use super::is_unreported;
use super::problems::Problems;
use crate::output::check::Check;
use jaco_endpoints::view::{DefectView, NodeCondition, NodeState, NodeView, ProblemCode};

pub(super) fn checks(node: &NodeView, problems: &mut Problems) -> Vec<Check> {
    let mut show = |check: Check, kind: Option<ProblemCode>| match kind {
        Some(kind) => problems.show_in(check, &kind, Some(node.hostname.as_str())),
        None => check,
    };
    let mut checks = Vec::new();
    for (check, defect) in defects(node).zip(&node.defects) {
        checks.push(show(check, problem_of_defect(node, defect)));
    }
    checks.push(show(engine(node), problem_of_engine(node)));
    checks.extend(ports(node));
    checks.extend(witness(node));
    checks
}

/// The list names only one defect of an unfit node, so several keep their own words.
fn problem_of_defect(node: &NodeView, defect: &DefectView) -> Option<ProblemCode> {
    if defect.condition == NodeCondition::ClockSkew {
        return Some(ProblemCode::ClockSkew);
    }
    (node.defects.len() == 1).then_some(ProblemCode::NodeUnfit)
}

/// Returns the kind of problem that says what [`engine`] finds.
fn problem_of_engine(node: &NodeView) -> Option<ProblemCode> {
    if node.status == NodeState::Down {
        return Some(ProblemCode::NodeLost);
    }
    let others = node.conditions.iter().filter(|condition| !has_own_check(node, condition));
    match Vec::from_iter(others).as_slice() {
        [NodeCondition::OpenFilesExhausted] if node.defects.is_empty() => {
            Some(ProblemCode::NodeUnfit)
        }
        [NodeCondition::EngineUnavailable] => Some(ProblemCode::EngineDown),
        [NodeCondition::DiskPressure] => Some(ProblemCode::DiskFull),
        _ => None,
    }
}

/// Warns if another process uses an ingress port of the node.
fn ports(node: &NodeView) -> Option<Check> {
    if !node.conditions.contains(&NodeCondition::PortInUse) {
        return None;
    }
    let message = "an ingress port is in use by another process";
    let hint = "`jaco why node HOST` shows the port, `sudo ss -ltnp` the process";
    Some(Check::warn("ports", message, hint).on_host(&node.hostname))
}

/// Warns if a node of a pair has no third machine by which to judge its own network.
fn witness(node: &NodeView) -> Option<Check> {
    if !node.conditions.contains(&NodeCondition::WitnessMissing) {
        return None;
    }
    let message = "if the two nodes lose contact, this one cannot tell which of them is cut off";
    let hint = "add a third node, or set `witness: [HOST:PORT]` in jacod.yaml to a third machine";
    Some(Check::warn("witness", message, hint).on_host(&node.hostname))
}

/// Fails for each thing that a host cannot do.
fn defects(node: &NodeView) -> impl Iterator<Item = Check> {
    let check = |defect: &DefectView| Check::fail("host", &defect.message, &defect.hint);
    node.defects.iter().map(move |defect| check(defect).on_host(&node.hostname))
}

/// Returns true for a condition that [`ports`], [`defects`] or the list of problems reports.
fn has_own_check(node: &NodeView, condition: &NodeCondition) -> bool {
    matches!(
        condition,
        NodeCondition::PortInUse
            | NodeCondition::WitnessMissing
            | NodeCondition::ProxyFailing
            | NodeCondition::PathBroken
            | NodeCondition::Avoided
    ) || node.defects.iter().any(|defect| defect.condition == *condition)
}

/// Checks the engine and the conditions of one node.
fn engine(node: &NodeView) -> Check {
    let mut conditions = node.conditions.clone();
    conditions.retain(|condition| !has_own_check(node, condition));
    let check = if node.status == NodeState::Down {
        Check::warn("engine", "unknown, because the node is down", "jaco node list")
    } else if is_unreported(node) {
        Check::warn("engine", "the node has not reported its Docker version yet", "jaco node list")
    } else if conditions.contains(&NodeCondition::OpenFilesExhausted) {
        Check::fail(
            "engine",
            "the daemon has run out of open files",
            "raise LimitNOFILE of jaco.service, and restart the daemon",
        )
    } else if node.engine_version.is_empty() {
        Check::fail(
            "engine",
            "Docker Engine does not answer",
            "is Docker running, and may the daemon use its socket?",
        )
    } else if conditions.is_empty() {
        Check::ok("engine", format!("Docker Engine {}", node.engine_version))
    } else {
        let words = Vec::from_iter(conditions.iter().map(NodeCondition::as_str));
        let message = format!("the node reports {}", words.join(", "));
        Check::warn("engine", message, remedy(&conditions[0]))
    };
    check.on_host(&node.hostname)
}

fn remedy(condition: &NodeCondition) -> &'static str {
    match condition {
        NodeCondition::DiskPressure => {
            "free space on Docker's disk; `jaco why disk NODE` shows what fills it"
        }
        NodeCondition::IptablesFailed => {
            "run `jaco install` there again; the daemon's log has the error"
        }
        NodeCondition::DnsPortInUse => {
            "bind the host's name server to specific addresses; see `sudo ss -lunp`"
        }
        NodeCondition::PoolConflict => "remove the route or address that the daemon's log names",
        _ => "`jaco why node NAME` explains it",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::check::Grade;

    #[test]
    fn a_port_in_use_is_not_an_engine_problem() {
        let node = NodeView {
            hostname: "n1".to_owned(),
            engine_version: "28.5.1".to_owned(),
            conditions: vec![NodeCondition::PortInUse],
            ..NodeView::default()
        };
        assert_eq!(engine(&node).result, Grade::Ok);
        assert_eq!(
            ports(&node).map(|check| (check.id, check.result)),
            Some(("ports".into(), Grade::Warn))
        );
        let well = NodeView { conditions: vec![NodeCondition::Suspect], ..node };
        assert_eq!((engine(&well).result, ports(&well).is_none()), (Grade::Warn, true));
    }

    #[test]
    fn a_missing_witness_is_not_an_engine_problem() {
        let node = NodeView {
            engine_version: "28.5.1".to_owned(),
            conditions: vec![NodeCondition::WitnessMissing],
            ..NodeView::default()
        };
        assert_eq!(engine(&node).result, Grade::Ok);
        assert_eq!(witness(&node).map(|check| check.result), Some(Grade::Warn));
    }

    #[test]
    fn a_defect_fails_and_is_not_an_engine_problem() {
        let condition = NodeCondition::PacketsDropped;
        let node = NodeView {
            engine_version: "28.5.1".to_owned(),
            conditions: vec![condition.clone()],
            defects: vec![DefectView { condition, ..DefectView::default() }],
            ..NodeView::default()
        };
        assert_eq!(engine(&node).result, Grade::Ok);
        assert_eq!(Vec::from_iter(defects(&node).map(|check| check.result)), [Grade::Fail]);
    }

    #[test]
    fn an_engine_fails_only_once_its_node_says_so() {
        let new = NodeView { status: NodeState::Joining, ..NodeView::default() };
        assert_eq!(engine(&new).result, Grade::Warn);
        let without = NodeView { conditions: vec![NodeCondition::EngineUnavailable], ..new };
        assert_eq!(engine(&without).result, Grade::Fail);
    }
}
