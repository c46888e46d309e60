//! `jaco promote --lost`: promotes the standbys of all data on one node, after one question.
//!
//! A data group that is refused, or whose promotion fails, does not hold up the others.

use super::{Promote, Promotion, several};
use crate::connect::client::Client;
use crate::output::{eprint_line, list};
use crate::verbs::data::volume::failures::Failures;
use crate::verbs::data::volume::group::Group;
use crate::verbs::data::volume::switch::require_terminal_or_yes;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::{CopyRole, StatusView, VolumeView};
use jaco_endpoints::{GetStatus, ListVolumes, StatusQuery};
use jaco_model::{ErrorCode, Fault, Millis};

pub(super) fn promote(
    globals: &Globals,
    client: &Client,
    verb: &Promote,
    host: &str,
    limit: Millis,
) -> Outcome {
    require_terminal_or_yes(globals, "promote")?;
    let mut failures = Failures::default();
    let promotions = plan_all(globals, client, verb, host, &mut failures)?;
    several::promote(globals, client, verb, &promotions, failures, limit)
}

/// Returns the promotions that the daemon would accept.
fn plan_all(
    globals: &Globals,
    client: &Client,
    verb: &Promote,
    host: &str,
    failures: &mut Failures,
) -> Result<Vec<Promotion>, Failure> {
    let status = client.call(GetStatus { query: StatusQuery::default() })?;
    let groups = groups_on(&status, host);
    if groups.is_empty() {
        return Err(no_standby(host).into());
    }
    let mut promotions = Vec::new();
    let mut refused = Vec::new();
    for name in groups {
        match Promotion::plan(client, verb, Group::parse(globals, name, None)?) {
            Ok(promotion) => promotions.push(promotion),
            Err(failure) => {
                failures.add(globals, failure)?;
                refused.push(name);
            }
        }
    }
    if !promotions.is_empty() {
        let volumes = without_standby(&client.call(ListVolumes {})?, host);
        let text = list("These cannot be promoted", refused)
            + &list(&format!("These volumes have no standby, and stay on {host}"), volumes);
        text.lines().for_each(eprint_line);
    }
    Ok(promotions)
}

/// Returns the data groups on a node that ask for a standby.
fn groups_on<'a>(status: &'a StatusView, host: &str) -> Vec<&'a str> {
    let standbys = status.deployments.iter().flat_map(|row| &row.standbys);
    let own = standbys.filter(|standby| standby.primary.as_deref() == Some(host));
    own.map(|standby| standby.group.as_str()).collect()
}

fn without_standby(volumes: &[VolumeView], host: &str) -> Vec<String> {
    let has_standby =
        |name: &str| volumes.iter().any(|copy| copy.name == name && copy.role == CopyRole::Standby);
    let left = volumes.iter().filter(|volume| {
        volume.host == host && volume.role == CopyRole::Primary && !has_standby(&volume.name)
    });
    left.map(|volume| format!("{} of {}", volume.name, volume.deployment)).collect()
}

fn no_standby(host: &str) -> Fault {
    let message = format!("no service with a standby has its data on \"{host}\"");
    let hint = "`jaco status` shows the standbys; data without one comes back from a backup with \
                `jaco volume restore SERVICE --node NODE`";
    Fault::new(ErrorCode::NotFound, message).with("kind", "standby").with("hint", hint)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{DeploymentRow, StandbyView};

    #[test]
    fn the_node_of_a_standby_is_not_that_of_its_data() {
        let standby = |group: &str, primary: &str, node: &str| StandbyView {
            group: group.to_owned(),
            primary: Some(primary.to_owned()),
            node: Some(node.to_owned()),
            ..StandbyView::default()
        };
        let standbys = vec![standby("shop/db", "a", "b"), standby("shop/files", "b", "a")];
        let deployments = vec![DeploymentRow { standbys, ..DeploymentRow::default() }];
        let status = StatusView { deployments, ..StatusView::default() };
        assert_eq!(groups_on(&status, "a"), ["shop/db"]);
        assert!(groups_on(&status, "c").is_empty());
    }

    #[test]
    fn a_volume_whose_standby_is_still_filling_is_named() {
        let volume = |name: &str, host: &str, role| VolumeView {
            name: name.to_owned(),
            deployment: "shop".to_owned(),
            host: host.to_owned(),
            role,
            ..VolumeView::default()
        };
        let volumes = [
            volume("data", "a", CopyRole::Primary),
            volume("data", "b", CopyRole::Standby),
            volume("files", "a", CopyRole::Primary),
            volume("files", "b", CopyRole::Filling),
            volume("cache", "b", CopyRole::Primary),
        ];
        assert_eq!(without_standby(&volumes, "a"), ["files of shop"]);
    }
}
