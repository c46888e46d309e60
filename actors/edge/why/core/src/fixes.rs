//! The advice for the errors that hold up a replica.

use jaco_model::entity::Defect;
use jaco_model::exit::is_for_memory;
use jaco_model::{ErrorCode, Fault, ReplicaId};

const MAKE_ROOM: &str = "lower reservations, change the constraint, or add a node";

/// Returns the suggested fix for an error, as far as its details narrow it down.
pub(crate) fn fix_of(fault: &Fault, replica: &ReplicaId) -> String {
    if fault.route_ports().is_some()
        && let Some(remedy) = fault.detail("hint")
    {
        return remedy.to_owned();
    }
    let has_defect = Defect::ALL.iter().any(|defect| fault.has_rejection(defect.as_str()));
    let is_excluded = fault.has_rejection("constraint") || fault.has_rejection("not_in_hosts");
    match fault.code {
        _ if fault.has_rejection("volume_unclear") => {
            "choose the node with `placement: hosts`, or remove a copy with `jaco volume rm`"
                .to_owned()
        }
        _ if fault.is_during_pause() => "run `jaco cluster resume`".to_owned(),
        ErrorCode::Unhealthy if fault.has_paused_container() => {
            "run `docker unpause` on its node".to_owned()
        }
        ErrorCode::ContainerExited if is_unexplained_kill(fault) => format!(
            "Docker reports no lack of memory; `dmesg` on the node shows if its kernel has killed \
             the process, and {}",
            fix_for(fault.code, replica)
        ),
        ErrorCode::VolumeWaiting if fault.missing_volume().is_some() => {
            "restore the volume on its node while the service is stopped".to_owned()
        }
        ErrorCode::Unschedulable if has_defect => {
            "a node has a defect and gets no new replicas; `jaco doctor` shows the cause and the remedy".to_owned()
        }
        ErrorCode::Unschedulable if fault.has_rejection("volume_elsewhere") && is_excluded => {
            "the service stays with its data, so its placement has to allow that node; to run it \
             elsewhere, allow both nodes, apply, and run `jaco move`"
                .to_owned()
        }
        ErrorCode::Unschedulable if fault.has_rejection("volume_elsewhere") => {
            "the service stays with its data: lower reservations, make room on that node, or take \
             the data to another one with `jaco move`"
                .to_owned()
        }
        ErrorCode::Unschedulable if fault.has_hostname_rejection() => format!(
            "{MAKE_ROOM}; if the constraint is not in your files, it keeps the service with its \
             data, which `jaco move` takes to another node"
        ),
        code => fix_for(code, replica),
    }
}

/// With cgroup v1, the engine has no event for a kill that the whole host's memory has caused.
fn is_unexplained_kill(fault: &Fault) -> bool {
    jaco_model::exit::is_kill(fault) && !fault.is_interrupted()
}

/// Returns the fix for an error that a kill for lack of memory has caused.
pub(crate) fn memory_remedy(fault: &Fault) -> Option<&str> {
    if is_for_memory(&fault.details) { fault.detail("hint") } else { None }
}

/// Returns the suggested fix for an error code.
pub(crate) fn fix_for(code: ErrorCode, replica: &ReplicaId) -> String {
    match code {
        ErrorCode::Unschedulable => MAKE_ROOM.to_owned(),
        // If the node was removed, the error itself names the ways to go on without it.
        ErrorCode::VolumeWaiting => {
            "bring back the node that has the data; if it is drained, run `jaco node uncordon`"
                .to_owned()
        }
        ErrorCode::CannotSatisfyHostPlacement => {
            "bring the node back, or change `hosts`".to_owned()
        }
        ErrorCode::SubnetPoolExhausted => {
            "remove unused networks, or run `jaco cluster set ipam_pool=<superset>`".to_owned()
        }
        ErrorCode::NetworkBlockFull => {
            "remove networks that are not needed, or spread the service over more nodes".to_owned()
        }
        ErrorCode::DependsOnUnmet => "run `jaco why` on the service it is waiting for".to_owned(),
        ErrorCode::ImagePullFailed => {
            "check the image name and the node's access to the registry; the pull is retried"
                .to_owned()
        }
        ErrorCode::Unhealthy | ErrorCode::StartTimeout => {
            format!(
                "run its health check with `jaco exec {replica}`, and see `jaco logs {replica}`"
            )
        }
        ErrorCode::ContainerExited | ErrorCode::HookFailed => {
            format!("`jaco logs {replica} -p` shows its last output")
        }
        ErrorCode::RestartExhausted => {
            format!("`jaco logs {replica} -p`, then `jaco restart {replica}`")
        }
        ErrorCode::IsolationUnavailable => {
            "run `jaco doctor` on the node; the replica starts once isolation works".to_owned()
        }
        ErrorCode::NodeLost => "bring the node back; `jaco node list` shows its status".to_owned(),
        ErrorCode::DockerError | ErrorCode::InspectFailed => {
            "check Docker on the node: `systemctl status docker`, and its log".to_owned()
        }
        _ => format!("`jaco get replica {replica}` shows its history"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_does_not_fit_beside_its_data_is_told_to_move() {
        let fix = |reason: &str| {
            let fault = Fault::new(ErrorCode::Unschedulable, "0 of 2 nodes fit");
            let fault = fault.with("n1", reason).with("n2", "volume_elsewhere: data is on n1");
            fix_of(&fault, &ReplicaId::new("shop-db-0"))
        };
        for reason in ["constraint: node.hostname == n2", "not_in_hosts"] {
            assert!(fix(reason).ends_with("allow both nodes, apply, and run `jaco move`"));
        }
        assert!(fix("insufficient_memory").ends_with("to another one with `jaco move`"));
    }

    #[test]
    fn only_the_code_of_a_rejection_selects_the_advice() {
        let fix = |key: &str, reason: &str| {
            let fault = Fault::new(ErrorCode::Unschedulable, "0 of 9 nodes fit").with(key, reason);
            fix_of(&fault, &ReplicaId::new("shop-db-0"))
        };
        assert_eq!(fix("n1", "constraint: node.labels.disk_failing==no"), MAKE_ROOM);
        assert!(fix("others", "cordoned: 2, disk_failing: 1").contains("has a defect"));
        assert!(fix("n1", "constraint: node.hostname==n2").contains("`jaco move`"));
    }

    #[test]
    fn a_paused_container_needs_no_run_of_its_health_check() {
        let replica = ReplicaId::new("shop-web-0");
        let unhealthy = |output: &str| {
            Fault::new(ErrorCode::Unhealthy, "its healthcheck fails").with("output", output)
        };
        assert!(fix_of(&unhealthy("the container is paused"), &replica).contains("docker unpause"));
        assert!(
            fix_of(&unhealthy("").with_paused_container(), &replica).contains("docker unpause")
        );
        assert!(fix_of(&unhealthy("refused"), &replica).contains("`jaco exec shop-web-0`"));
    }
}
