//! `jaco promote DEPLOYMENT`: promotes the standbys of its data groups.
//!
//! Alerts print this command when a node is lost. So it then leaves the groups alone that still run,
//! and moves groups only if none is lost.

use super::{Promote, Promotion, naming_move, promote_group, several};
use crate::connect::client::Client;
use crate::output::{as_list, list, notice};
use crate::verbs::data::volume::failures::Failures;
use crate::verbs::data::volume::group::Group;
use crate::verbs::data::volume::move_service::Moves;
use crate::verbs::data::volume::switch::require_terminal_or_yes;
use crate::wait::moves::parse_max_downtime;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::view::DataGroupView;
use jaco_model::entity::GroupKey;
use jaco_model::{ErrorCode, Fault, Millis, prose};

pub(super) fn promote(
    globals: &Globals,
    client: &Client,
    verb: &Promote,
    name: &str,
    groups: &[DataGroupView],
    limit: Millis,
) -> Outcome {
    if verb.copy.is_some() {
        let group = Group::of(name, owner_of_copy(groups)?);
        return as_list(globals, |globals| promote_group(globals, client, verb, group, limit));
    }
    let max_downtime_ms = parse_max_downtime(verb.max_downtime.as_deref())?;
    require_terminal_or_yes(globals, "promote")?;
    if !groups.iter().any(|group| group.has_standby) {
        return Err(no_standby(name).into());
    }
    let without_standby = groups.iter().filter(|group| !group.has_standby);
    announce(globals, "These have no standby, and stay", without_standby.map(|view| &view.group));

    let mut failures = Failures::default();
    let mut lost = Vec::new();
    let mut running = Vec::new();
    for group in groups.iter().filter(|group| group.has_standby) {
        match Promotion::plan(client, verb, Group::of(name, group)) {
            Ok(promotion) if promotion.plan.is_move => running.push(promotion),
            Ok(promotion) => lost.push(promotion),
            Err(failure) => failures.add(globals, failure)?,
        }
    }
    if !lost.is_empty() {
        let names = running.iter().map(|promotion| &promotion.plan.group);
        announce(globals, "These still have their node, and stay", names);
        return several::promote(globals, client, verb, &lost, failures, limit);
    }
    failures.into_outcome()?;
    notice(globals, &format!("No node of {name} is lost, so this is a move and loses nothing."));
    let requests = running
        .iter()
        .map(|promotion| (promotion.group.clone(), promotion.move_request(verb, max_downtime_ms)));
    let moves = Moves::plan(globals, client, name, requests.collect()).map_err(naming_move)?;
    moves.run(globals, client, verb.detach, limit)
}

/// Each group numbers its own copies, so a number means the project's group, or the only one.
fn owner_of_copy(groups: &[DataGroupView]) -> Result<&DataGroupView, Failure> {
    if let [only] = groups {
        return Ok(only);
    }
    groups.iter().find(|group| group.service == GroupKey::PROJECT).ok_or_else(|| {
        let names = prose::alternatives(groups.iter().map(|view| &view.group));
        Failure::usage(format!("--copy needs the service that has the copy: {names}"))
    })
}

fn announce<'a>(globals: &Globals, title: &str, groups: impl Iterator<Item = &'a String>) {
    list(title, groups).lines().for_each(|line| notice(globals, line));
}

fn no_standby(name: &str) -> Fault {
    let hint = format!(
        "`x-jaco: {{standby: auto}}` at the top of the compose file keeps one; data without one \
         comes back from a backup with `jaco volume restore {name}/ --node NODE`"
    );
    let fault = Fault::new(ErrorCode::NotFound, format!("no data of {name} has a standby"));
    fault.with("kind", "standby").with("hint", hint)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(services: &[&str]) -> Option<String> {
        let group = |service: &&str| DataGroupView {
            service: (*service).to_owned(),
            ..DataGroupView::default()
        };
        let groups = Vec::from_iter(services.iter().map(group));
        owner_of_copy(&groups).ok().map(|group| group.service.clone())
    }

    #[test]
    fn the_number_of_a_copy_never_means_several_groups() {
        assert_eq!(owner(&["db"]).unwrap(), "db");
        assert_eq!(owner(&["cache", "@project"]).unwrap(), "@project");
        assert_eq!(owner(&["db", "web"]), None);
    }
}
