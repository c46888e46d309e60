//! The links about copies that may have writes which the data in use lacks.
//!
//! Tested by `tests/testdata/standbys.txt`.

use crate::chain::BrokenLink;
use crate::checks::Context;
use crate::endpoint::is_down;
use jaco_kit_core::shell_quote;
use jaco_model::entity::{Divergence, GroupKey, LostPrimary, Role, VolumeCopy};
use jaco_model::prose::list;
use jaco_model::view::ProblemKind;
use jaco_model::{DeploymentName, WallMs};
use jaco_state::{State, host_of};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The name of the step.
pub(crate) const STEP: &str = "copy";

/// Returns the diverged volume copies of a deployment.
pub(crate) fn copies_of<'a>(state: &'a State, name: &DeploymentName) -> Vec<&'a VolumeCopy> {
    let copies = state.volume_copies.values().map(AsRef::as_ref);
    let is_own = |copy: &&VolumeCopy| copy.role == Role::Diverged && copy.group.deployment == *name;
    copies.filter(is_own).collect()
}

/// Returns the sets of a group's copies that have diverged together, the oldest first. Each begins
/// with its highest number, which names it in commands.
fn sets_of<'a>(state: &'a State, name: &DeploymentName) -> Vec<Vec<&'a VolumeCopy>> {
    let mut sets: BTreeMap<_, Vec<&VolumeCopy>> = BTreeMap::new();
    for copy in copies_of(state, name) {
        sets.entry((copy.changed_at, &copy.group, &copy.key.node)).or_default().push(copy);
    }
    for copies in sets.values_mut() {
        copies.sort_by_key(|copy| Reverse(copy.key.number));
    }
    sets.into_values().collect()
}

/// Returns the findings of `data_diverged`: one for each set, the oldest first.
pub(crate) fn findings(cx: Context<'_>, name: &DeploymentName) -> Vec<(GroupKey, BrokenLink)> {
    let finding = |copies: &Vec<&VolumeCopy>| {
        let first = *copies.first()?;
        let code = ProblemKind::DataDiverged.as_str();
        let link = BrokenLink::new(code, detail(cx, first), fix(cx, first, copies));
        Some((first.group.clone(), link))
    };
    sets_of(cx.state, name).iter().filter_map(finding).collect()
}

/// Returns one finding that names all sets of a group, if it has several.
pub(crate) fn joint_finding(state: &State, group: &GroupKey) -> Option<BrokenLink> {
    let titles = titles(state, &group.deployment, &group.to_string());
    if titles.len() < 2 {
        return None;
    }
    let detail = format!("{} may each have writes that the services lack", list(titles));
    let fix = "`jaco status` shows the time of each copy, and the commands for it";
    Some(BrokenLink::new(ProblemKind::DataDiverged.as_str(), detail, fix))
}

/// Names the sets of a group. The newest is first, because a long sentence loses its end.
fn titles(state: &State, name: &DeploymentName, group: &str) -> Vec<String> {
    let sets = sets_of(state, name);
    let copies = sets.iter().rev().filter_map(|set| set.first());
    copies.filter(|copy| copy.group.to_string() == group).map(|copy| title(state, copy)).collect()
}

fn title(state: &State, copy: &VolumeCopy) -> String {
    format!("copy {} of {} on {}", copy.key.number, copy.group, host_of(state, &copy.key.node))
}

fn detail(cx: Context<'_>, copy: &VolumeCopy) -> String {
    let lead = title(cx.state, copy);
    let own_time = copy.data_as_of;
    match copy.divergence {
        Some(Divergence::Replaced { data_as_of, .. }) if was_replaced_in_sync(cx.state, copy) => {
            format!(
                "{lead} was replaced in sync, so PostgreSQL has each acknowledged commit; other files \
                 that were written after {data_as_of} may be only in that copy"
            )
        }
        // A lost node may have run on.
        Some(Divergence::Replaced { data_as_of, wal_as_of }) => format!(
            "{lead} was in use until about {own_time} or later, and its services went on with {}; later \
             writes may be only in that copy",
            data_of(data_as_of, wal_as_of)
        ),
        Some(Divergence::WalAhead { wal_as_of }) => format!(
            "{lead} has {}, and may have writes that its services lack; it has been kept apart \
             since {}",
            data_of(own_time, Some(wal_as_of)),
            copy.changed_at
        ),
        None => detail_with_bounds(cx, copy),
    }
}

/// Returns false once the state has dropped the promotion.
fn was_replaced_in_sync(state: &State, copy: &VolumeCopy) -> bool {
    let loss = LostPrimary { node: copy.key.node.clone(), since: copy.data_as_of };
    let answers = state.data_operations.values().filter(|operation| {
        operation.group == copy.group
            && operation.as_promotion().is_some_and(|work| work.lost.as_ref() == Some(&loss))
    });
    // An earlier one may have failed because the group left sync.
    let last = answers.max_by_key(|operation| operation.id);
    last.and_then(|operation| operation.as_promotion()?.sync_record).is_some()
}

fn data_of(time: WallMs, wal_time: Option<WallMs>) -> String {
    match wal_time {
        Some(wal_time) => format!("the database of {wal_time} and the other files of {time}"),
        None => format!("the data of {time}"),
    }
}

/// Without a [`Divergence`], the WAL of a database may reach beyond each recorded time.
fn detail_with_bounds(cx: Context<'_>, copy: &VolumeCopy) -> String {
    let lead = title(cx.state, copy);
    let own_time = copy.data_as_of;
    let has_replaced_it =
        |other: &&VolumeCopy| other.role == Role::Primary && other.changed_at == copy.changed_at;
    match cx.state.copies_named(&copy.key.name).find(has_replaced_it) {
        Some(primary) => format!(
            "{lead} was in use until about {own_time} or later, and its services went on with the data of \
             {} or later; writes in between may be only in that copy, so compare before you copy \
             any back",
            primary.data_as_of
        ),
        None => format!(
            "{lead} has the data of {own_time} or later, and may have writes that its services \
             lack; it has been kept apart since {}",
            copy.changed_at
        ),
    }
}

fn fix(cx: Context<'_>, first: &VolumeCopy, copies: &[&VolumeCopy]) -> String {
    let host = cx.host(&first.key.node);
    if cx.state.nodes.get(&first.key.node).is_some_and(|node| is_down(node)) {
        return format!(
            "bring {host} back to save those writes; if it is lost for good, `jaco node remove \
             {host} --force` gives them up"
        );
    }
    let deployment = &first.group.deployment;
    let number = first.key.number;
    let removed = match copies {
        [only] => shell_quote(&only.key.name),
        _ => format!("--diverged {deployment}"),
    };
    let numbers = BTreeSet::from_iter(copies.iter().map(|copy| copy.key.number));
    let removals = list(
        numbers
            .iter()
            .map(|number| format!("`jaco volume rm {removed} --copy {number} --node {host}`")),
    );
    let options = format!("--copy {number} --node {host}");
    let service = &first.part.service;
    let reading = if copies.iter().all(|copy| copy.part.service == *service) {
        format!("`jaco cp {options} {deployment}/{service}:PATH .`")
    } else if was_replaced_in_sync(cx.state, first) {
        format!("`jaco cp {options} {deployment}/SERVICE:PATH .`")
    } else {
        format!(
            "`jaco cp {options} {deployment}/SERVICE:PATH .` or, for a database, `jaco run \
             {options} {deployment}/SERVICE sh`"
        )
    };
    let give_up = format!("save what you need with {reading}, and then run {removals}");
    let Some(group) = cx.state.group(&first.group) else { return give_up };
    format!(
        "{give_up}; or go back to that data with `{} --copy {} --node {host}`",
        group.promote_command(),
        first.key.number
    )
}
