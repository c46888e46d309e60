//! Keeps a new data group from starting empty, without a word, beside its backups.
//!
//! | the group has | its backups were made by | result |
//! |---|---|---|
//! | no data on any node | another cluster | the apply is refused |
//! | no data on any node | this cluster, whose user has removed or renamed the data | a warning |
//! | only a part of its data, or its backups have only a dump | any | a warning |

use super::left_data::has_data;
use super::prepare::search;
use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::volume_backups::listing::Listing;
use crate::volume_backups::source::Source;
use futures_util::future::join_all;
use jaco_endpoints::view::Warning;
use jaco_inspect::InventoryRequest;
use jaco_model::command::{ApplyDeployment, Command};
use jaco_model::data::DataSource;
use jaco_model::entity::{GroupKey, Part, PartKind};
use jaco_model::{ErrorCode, Fault};
use jaco_state::{DataGroup, State, command_for};
use std::time::Duration;
use tokio::time::timeout;

/// A target that does not answer delays a first apply by this time, and does not fail it.
pub(super) const APPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for a plan, whose caller waits for 15 s.
pub(super) const PLAN_TIMEOUT: Duration = Duration::from_secs(8);

/// The words about the backups that an apply would leave unused.
#[derive(Default)]
pub(super) struct UnusedBackups {
    pub(super) refusals: Vec<Fault>,
    pub(super) warnings: Vec<Warning>,
}

/// A new group that lacks data, and a target that may have it.
struct Lacking {
    group: DataGroup,
    target: String,
    /// The parts that no node has, if the group has others that exist.
    missing: Option<Vec<Part>>,
}

/// Lists the backups of the groups that `apply` adds and that lack data. It reads no target for an
/// apply that adds none, and never the one to `restore_from`.
pub(super) async fn find(
    cluster: &Cluster,
    caller: &Caller,
    before: &State,
    apply: &ApplyDeployment,
    restore_from: Option<&str>,
    limit: Duration,
) -> UnusedBackups {
    let mut unused = UnusedBackups::default();
    if before.backup_targets.is_empty() {
        return unused;
    }
    // The proposal itself reports a revision that is refused.
    let Ok(after) = cluster.checked_preview(&Command::Apply(Box::new(apply.clone()))) else {
        return unused;
    };
    let name = &apply.spec.name;
    let mut groups = new_groups(before, &after, apply);
    groups.retain(|(_, target)| {
        Some(target.as_str()) != restore_from
            && after.check_target_reach(&caller.rights, [name, name], target).is_ok()
    });
    let lacking = lacking_data(cluster, &after, groups).await;
    let lists = lacking.iter().map(|lacking| list(cluster, lacking, limit));
    for (lacking, listed) in lacking.iter().zip(join_all(lists).await) {
        match listed {
            Ok(listing) => unused.judge(before, lacking, &listing),
            Err(fault) => unused.warnings.push(unsearched(lacking, fault)),
        }
    }
    unused
}

/// Returns the groups that get other data than they have, each with the target of its backups.
fn new_groups(before: &State, after: &State, apply: &ApplyDeployment) -> Vec<(DataGroup, String)> {
    let known = before.groups_of(&apply.spec.name);
    let is_known = |group: &DataGroup| {
        if group.parts.is_empty() {
            return known.iter().any(|old| old.key == group.key);
        }
        let same_slot = known.iter().filter(|old| old.key.slot == group.key.slot);
        let mut old_parts = same_slot.flat_map(|old| &old.parts);
        old_parts.any(|(_, old)| group.parts.iter().any(|(_, source)| source == old))
    };
    let with_target = |group: DataGroup| {
        let earlier = after.backup_targets.keys().find(|name| has_seen(after, name, &group.key));
        let target = group.backup.as_ref().map(|backup| &backup.to).or(earlier)?.clone();
        Some((group, target))
    };
    let groups = after.groups_of(&apply.spec.name).into_iter();
    groups.filter(|group| !is_known(group)).filter_map(with_target).collect()
}

async fn lacking_data(
    cluster: &Cluster,
    state: &State,
    groups: Vec<(DataGroup, String)>,
) -> Vec<Lacking> {
    let mut request = InventoryRequest::default();
    for (part, source) in groups.iter().flat_map(|(group, _)| &group.parts) {
        match source {
            DataSource::Directory(path) => request.paths.insert(path.clone()),
            _ => request.volumes.insert(source.copy_name(part)),
        };
    }
    let (found, _) = search(cluster, state, &request).await;
    let exists = |(part, source): &(Part, DataSource)| {
        found.iter().any(|(_, inventory)| {
            has_data(inventory, source) || inventory.volumes.contains_key(&source.copy_name(part))
        })
    };
    let mut lacking = Vec::new();
    for (group, target) in groups {
        // Its replicas wait for that node.
        if group.node.as_ref().is_some_and(|id| found.iter().all(|(node, _)| node.id != *id)) {
            continue;
        }
        let absent = group.parts.iter().filter(|part| !exists(part));
        let missing: Vec<Part> = absent.map(|(part, _)| part.clone()).collect();
        if missing.len() == group.parts.len() {
            lacking.push(Lacking { group, target, missing: None });
        } else if !missing.is_empty() {
            lacking.push(Lacking { group, target, missing: Some(missing) });
        }
    }
    lacking
}

async fn list(cluster: &Cluster, lacking: &Lacking, limit: Duration) -> Result<Listing, Fault> {
    let listing = Source::of(&lacking.group, &lacking.target).read(cluster);
    timeout(limit, listing).await.unwrap_or_else(|_| {
        Err(Fault::new(ErrorCode::TargetUnavailable, "it has not answered in time"))
    })
}

impl UnusedBackups {
    /// Returns the warnings of an apply that may go on.
    pub(super) fn admit(self) -> Result<Vec<Warning>, Fault> {
        self.refusals.into_iter().next().map_or(Ok(self.warnings), Err)
    }

    fn judge(&mut self, before: &State, lacking: &Lacking, listing: &Listing) {
        let Lacking { group, target, missing } = lacking;
        let Some(newest) = listing.latest() else { return };
        let key = &group.key;
        let backups = format!("target {target} has its backups, the newest of {}", newest.time);
        let restore = restore_command(lacking, listing);
        let fault = |message: String| {
            Fault::new(ErrorCode::AlreadyExists, message).with("kind", "backup").with("name", key)
        };
        let has_files = listing.latest_with_files().is_some();
        if let Some(missing) = missing {
            let saved = missing.iter().filter(|part| is_among(part, &newest.contents.parts));
            let paths = Vec::from_iter(saved.map(|part| part.target.as_str())).join(", ");
            if !paths.is_empty() {
                self.warnings.push(fault(format!(
                    "{key} starts with nothing in {paths}, although {backups}; `{restore}` \
                     replaces all its data by a backup"
                )));
            }
        } else if !has_files {
            self.warnings.push(fault(format!(
                "{key} starts empty, although {backups}; `{restore} --output FILE` gives the dump"
            )));
        } else if has_seen(before, target, &listing.group) || before.group(key).is_some() {
            self.warnings.push(fault(format!(
                "{key} starts empty, although {backups}; `{restore}` brings its data back"
            )));
        } else {
            let hint = format!("--restore-from {target} restores it; --new-volumes starts empty");
            let message = format!("{key} would start empty, although {backups}");
            self.refusals.push(fault(message).with("hint", hint));
        }
    }
}

/// Returns true if this cluster has backed up the group to the target.
fn has_seen(state: &State, target: &str, group: &GroupKey) -> bool {
    let record = state.backup_targets.get(target);
    record.is_some_and(|record| record.repositories.contains(&group.to_string()))
}

fn is_among(part: &Part, saved: &[Part]) -> bool {
    let has_same_key =
        |other: &Part| matches!(part.kind, PartKind::Volume(_)) && other.kind == part.kind;
    saved.iter().any(|other| other.target == part.target || has_same_key(other))
}

fn restore_command(lacking: &Lacking, listing: &Listing) -> String {
    let command = command_for("restore", &lacking.group.key);
    if lacking.group.backup.is_some() {
        return command;
    }
    format!("{command} --target {}", listing.target)
}

fn unsearched(lacking: &Lacking, fault: Fault) -> Warning {
    let (key, target) = (&lacking.group.key, &lacking.target);
    let message = format!(
        "{key} starts without data, and target {target} was not searched for its backups: {}",
        fault.message
    );
    Fault { message, ..fault }
}
