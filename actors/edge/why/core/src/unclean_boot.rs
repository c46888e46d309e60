//! The link that leads a failing service back to its data from before an unclean boot.
//!
//! Tested by `tests/why/standbys.rs`.

use crate::chain::{BrokenLink, Chain};
use crate::checks::Context;
use crate::crashes::crash_loop;
use crate::replica::is_failing;
use jaco_model::DeploymentName;
use jaco_model::entity::{Instance, Role};
use jaco_state::{DataGroup, RetiredSet, State, assess};

/// The name of the step, and the code of its link.
const STEP: &str = "unclean_boot";

/// Adds the link if the group of a failing instance has a copy from before an unclean boot.
pub(crate) fn add(cx: Context<'_>, chain: &mut Chain, instance: &Instance) {
    if let Some(link) = link(cx, instance) {
        chain.add_suspect(STEP, "state", Err(link));
    }
}

/// Adds the link of the first failing replica that has one. Another service may lead the chain, because
/// it fails without its database.
pub(crate) fn add_for_deployment(cx: Context<'_>, chain: &mut Chain, name: &DeploymentName) {
    let replicas = cx.state.replicas.values().filter(|replica| replica.deployment == *name);
    for assessed in replicas.map(|replica| assess(cx.state, replica)) {
        if let Some(instance) = assessed.instance
            && (is_failing(&assessed.verdict) || crash_loop(cx, assessed.replica).is_some())
        {
            add(cx, chain, instance);
        }
    }
}

fn link(cx: Context<'_>, instance: &Instance) -> Option<BrokenLink> {
    let Instance { deployment, service, slot, .. } = instance;
    let group = cx.state.find_group(deployment, service, Some(slot)).ok()?;
    let sets = earlier_copies(cx.state, &group);
    let (oldest, later) = sets.split_first()?;
    let mut fix = format!(
        "if its files are damaged, `{} --copy {} --node {}` returns to {}",
        group.promote_command(),
        oldest.number(),
        cx.host(oldest.node),
        describe(oldest)
    );
    for set in later {
        let host = cx.host(set.node);
        fix += &format!(
            "; copy {} on {host} is from before a later crash, with {}",
            set.number(),
            describe(set)
        );
    }
    Some(BrokenLink::new(STEP, "its data has been through an unclean shutdown", fix))
}

/// Returns the clones, and then the standby itself if it has yet to be cloned.
fn earlier_copies<'a>(state: &'a State, group: &DataGroup) -> Vec<RetiredSet<'a>> {
    let mut sets = state.clones_of(group);
    if state.whole_standby(&group.key).is_some_and(|place| place.awaits_clones()) {
        let all = state.retired_sets(group).into_iter();
        sets.extend(all.filter(|set| set.has_role(Role::Standby)));
    }
    sets
}

fn describe(set: &RetiredSet<'_>) -> String {
    // Only its node has the time of a standby.
    if set.has_role(Role::Standby) {
        return "the standby's data".to_owned();
    }
    format!("the data of {}", set.retired_at)
}
