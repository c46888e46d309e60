//! Replaces the data of a service by a backup: gets the plan, asks, starts the restore and follows it.

use super::Choice;
use crate::connect::client::Client;
use crate::verbs::data::volume::group::Group;
use crate::verbs::data::volume::switch::{OldData, Switch, require_terminal_or_yes};
use crate::wait::operations;
use crate::wait::progress::parse_timeout;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{CopyRole, RestorePlanView, RestoreRequest, VolumeView};
use jaco_endpoints::{ListVolumes, PlanRestore, RestoreVolumes};

/// The default time for a service or job to start on the restored data.
const START_MAX: &str = "10m";

/// The flags of a restore.
#[derive(Debug)]
pub(super) struct Replace<'a> {
    pub(super) choice: Choice<'a>,
    pub(super) from: Option<&'a str>,
    pub(super) node: Option<&'a str>,
    pub(super) skip_jobs: bool,
    pub(super) overwrite: bool,
    pub(super) timeout: Option<&'a str>,
    pub(super) detach: bool,
}

pub(super) fn run(
    globals: &Globals,
    client: &Client,
    group: Group,
    flags: &Replace<'_>,
) -> Outcome {
    let deployment = group.deployment.clone();
    let request = request(group, flags)?;
    let limit = parse_timeout(flags.timeout.unwrap_or(START_MAX))?;
    require_terminal_or_yes(globals, "volume restore")?;

    let plan = client.call(PlanRestore { name: deployment.clone(), body: request.clone() })?;
    let RestorePlanView { group, services, node, backup, restart, warnings, .. } = &plan;
    let old_data = if flags.overwrite {
        OldData::Deleted
    } else {
        // The list only makes the question more exact, so the restore goes on without it.
        fate_of_data(&client.call_once(ListVolumes {}).unwrap_or_default(), &deployment)
    };
    let switch = Switch {
        deployment: &deployment,
        services,
        restart,
        old_data,
        detach: flags.detach,
        limit,
    };
    switch.confirm(globals, &question(&plan), warnings)?;

    // A backup that ends during the question must not take the place of the one that was shown.
    let body = RestoreRequest {
        backup: Some(backup.id.clone()),
        node: Some(node.clone()),
        at: None,
        ..request
    };
    let operation = client.call(RestoreVolumes { name: deployment.clone(), body })?;
    let result = format!("Restored {group} on {node} from {}", operations::name(backup));
    switch.watch(globals, client, operation, &result)
}

/// A volume of a removed node counts as lost until a member has one of its name.
fn fate_of_data(volumes: &[VolumeView], deployment: &str) -> OldData {
    let (lost, present): (Vec<&VolumeView>, Vec<&VolumeView>) = volumes
        .iter()
        .filter(|volume| volume.deployment == deployment && volume.role == CopyRole::Primary)
        .partition(|volume| volume.lost);
    let is_replaced = lost.iter().all(|old| present.iter().any(|new| new.name == old.name));
    if is_replaced { OldData::Kept } else { OldData::Lost }
}

fn request(group: Group, flags: &Replace<'_>) -> Result<RestoreRequest, Failure> {
    let at = flags.choice.parse_at()?;
    Ok(RestoreRequest {
        from: flags.from.map(|service| in_deployment(service, &group.deployment)),
        service: group.service,
        replica: group.replica,
        target: flags.choice.target.map(str::to_owned),
        backup: at.id,
        at: at.time,
        node: flags.node.map(str::to_owned),
        skip_jobs: flags.skip_jobs,
        overwrite: flags.overwrite,
    })
}

/// Returns `deployment/service`, unless the service has its deployment already.
fn in_deployment(service: &str, deployment: &str) -> String {
    if service.contains('/') { service.to_owned() } else { format!("{deployment}/{service}") }
}

fn question(RestorePlanView { group, from, node, backup, .. }: &RestorePlanView) -> String {
    let source = if from == group { String::new() } else { format!(" of {from}") };
    format!("Replace the data of {group} by {}{source}, on {node}?", operations::name(backup))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_copy_is_promised_of_data_on_a_removed_node() {
        let volume = |lost| VolumeView {
            name: "jaco_shop_data".to_owned(),
            deployment: "shop".to_owned(),
            role: CopyRole::Primary,
            lost,
            ..VolumeView::default()
        };
        assert_eq!(fate_of_data(&[volume(true)], "shop"), OldData::Lost);
        assert_eq!(fate_of_data(&[volume(true)], "blog"), OldData::Kept);
        assert_eq!(fate_of_data(&[volume(true), volume(false)], "shop"), OldData::Kept);
    }
}
