//! The script commands for standbys, and the reports of the nodes that keep them.

use super::World;
use jaco_fixtures::data::{self as fixtures, group_key};
use jaco_model::command::{
    Command, DataChange, DataReport, InstanceReport, StandbyReport, StandbyStep,
};
use jaco_model::entity::{GroupKey, Standby, StandbyPhase};
use jaco_model::lease::{DataLease, LeaseClaim};
use jaco_model::spec::{DeploymentSpec, Failover, StandbySpec};
use jaco_model::{NodeId, WallMs};
use jaco_queries::may_refresh;
use jaco_state::{State, host_of};

/// The fingerprint of each standby that is promoted in sync.
pub(crate) const FINGERPRINT: u64 = 7;

/// Parses `auto`, `sync` or `manual`, with `@<host>` for `standby.node`.
pub(crate) fn spec(text: &str) -> StandbySpec {
    let failover = match text.split('@').next() {
        Some("auto") => Failover::Auto,
        Some("sync") => Failover::Sync,
        _ => Failover::Manual,
    };
    let node = text.split_once('@').map(|(_, host)| host.into());
    StandbySpec { node, ..StandbySpec::new(failover) }
}

/// Runs what follows `standby` in a script. `data work` fills the standbys.
///
/// - `promote <service>` promotes the standby of a lost primary
/// - `stale|current|diverged|gone|unfit <service>` are reports of the standby's node
/// - `halted|resumed <service>` are reports of the primary's node
/// - `leases` makes all nodes voters, and lets them take up the leases that are needed
/// - `list` prints the standbys, each with the reason why `auto` is off
pub(crate) fn run(world: &mut World, spec: &DeploymentSpec, text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    let key = |service: &str| group_key(spec.name.as_str(), service, 0);
    let command = match words[..] {
        ["list"] => {
            let standbys = world.state.standbys.values();
            return standbys.map(|standby| describe(&world.state, standby) + "\n").collect();
        }
        ["leases"] => {
            take_leases(world);
            return String::new();
        }
        ["promote", service] => {
            fixtures::change(DataChange::PromoteStandby { group: key(service), skips_jobs: false })
        }
        [word @ ("halted" | "resumed"), service] => {
            let node = world.state.group(&key(service)).unwrap().node.unwrap();
            let report = DataReport::Halted { group: key(service), is_halted: word == "halted" };
            fixtures::report(&node, report)
        }
        [word, service] => {
            let place = world.state.standbys[&key(service)].place.as_ref().unwrap();
            let step = transition(word, WallMs(world.clock().wall.0));
            fixtures::report(&place.node, DataReport::Standby { id: place.id, step })
        }
        _ => panic!("no such command: {text}"),
    };
    world.send(command).err().map(|fault| format!("refused: {fault}\n")).unwrap_or_default()
}

fn transition(word: &str, data_as_of: WallMs) -> StandbyReport {
    match word {
        "stale" => StandbyReport::Stale { data_as_of },
        "current" => StandbyReport::Current,
        "diverged" => StandbyReport::Diverged { data_as_of, wal_as_of: None },
        "gone" => StandbyReport::Gone,
        "unfit" => StandbyReport::Unfit,
        _ => panic!("no such report: {word}"),
    }
}

fn take_leases(world: &mut World) {
    for node in world.state.nodes.clone().values() {
        world.change_node(node.name.as_str(), |node| node.voter = true);
    }
    // The first report asks for the lease, and the second confirms it.
    for _ in 0..2 {
        let state = world.state.clone();
        for instance in state.instances.values().filter(|own| state.needs_data_lease(own)) {
            let status = &instance.status;
            let held = |lease: DataLease| LeaseClaim::Held(lease.number);
            let report = InstanceReport {
                container_id: status.container_id.clone(),
                data_lease: Some(status.data_lease.map_or(LeaseClaim::Wanted, held)),
                ..jaco_fixtures::instance_report(instance.id.clone(), status.state, status.since)
            };
            let node = instance.node.clone();
            world
                .send(Command::Report { node, instances: vec![report], volumes: Vec::new() })
                .unwrap();
        }
    }
}

/// Returns the next report of each node that fills a standby.
pub(super) fn next_reports(state: &State, now: WallMs) -> Vec<(&NodeId, DataReport)> {
    let mut reports = Vec::new();
    for (standby, place) in state.placed_standbys() {
        if !may_refresh(state, standby) || !state.can_act(&place.source) {
            continue;
        }
        let step = match place.phase {
            StandbyPhase::Waiting => StandbyReport::Listed { parts: Vec::new() },
            StandbyPhase::Filling => StandbyReport::Whole { data_as_of: now },
            StandbyPhase::Current if standby.has_unknown_age() => {
                StandbyReport::Judged { age_fault: None }
            }
            StandbyPhase::Current | StandbyPhase::Stale => continue,
        };
        reports.push((&place.node, DataReport::Standby { id: place.id, step }));
    }
    reports
}

fn describe(state: &State, standby: &Standby) -> String {
    let key = &standby.group;
    let Some(place) = &standby.place else {
        let reason = standby.fault.as_ref().map_or("not placed", |fault| fault.message.as_str());
        return format!("{key}: {reason}");
    };
    let obstacle = state.auto_obstacle(&state.group(key).unwrap());
    format!(
        "{key}: {} on {} from {}; {}",
        place.phase.as_str(),
        host_of(state, &place.node),
        host_of(state, &place.source),
        obstacle.map_or("auto".to_owned(), |obstacle| obstacle.to_string())
    )
}

pub(super) fn describe_step(world: &World, group: &GroupKey, step: &StandbyStep) -> String {
    match step {
        StandbyStep::Place { node } => format!("standby of {group} on {}", world.node_name(node)),
        StandbyStep::Explain { fault } => format!("no standby of {group}: {}", fault.message),
        StandbyStep::Promote => format!("promote the standby of {group}"),
        StandbyStep::SwitchOver => format!("move {group} from its flapping node"),
        StandbyStep::Withhold { fault } => format!("do not promote {group}: {}", fault.message),
    }
}
