//! `jaco delete`, and `down` and `rm` for users of Compose: removes deployments.

use crate::cluster_view::cannot_remove;
use crate::connect::client::Client;
use crate::output::prompt::{has_terminal, require_yes};
use crate::output::work;
use crate::output::{eprint_line, show};
use crate::project::Project;
use crate::project::{self, origin};
use crate::wait::progress::{parse_timeout, reach, wait_for};
use crate::{Failure, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{DeletedView, DirectoryView, VolumeView, WaitFor};
use jaco_endpoints::{DeleteDeployment, DeleteQuery, ListNodes, PlanDelete};
use jaco_model::{ErrorCode, Fault, Millis, level};

/// The arguments of any of the three verbs.
#[derive(Debug)]
pub(crate) struct Removal {
    verb: &'static str,
    deployments: Vec<String>,
    /// It is also set by `purge`.
    volumes: bool,
    purge: bool,
    detach: bool,
    timeout: String,
}

impl Removal {
    /// Returns the flag that deletes data, with a space before it, or an empty text.
    fn data_flag(&self) -> &'static str {
        if self.purge {
            " --purge"
        } else if self.volumes {
            " --volumes"
        } else {
            ""
        }
    }
}

/// Declares one of the verbs, because argh has no aliases.
macro_rules! removal_verb {
    ($(#[$($attribute:tt)*])* $verb:ident, $name:tt) => {
        $(#[$($attribute)*])*
        #[derive(Debug, FromArgs, ArgsInfo)]
        #[argh(subcommand, name = $name)]
        pub(crate) struct $verb {
            /// the deployments to remove
            #[argh(positional, arg_name = "DEPLOYMENT")]
            deployments: Vec<String>,
            /// also delete their volumes, secrets and kept logs; the data and the secrets can be
            /// brought back for up to 7 days; host directories, and volumes that JACO has taken
            /// over, stay
            #[argh(switch)]
            volumes: bool,
            /// like --volumes, but erase the data at once, with that of earlier deletions and the
            /// local backups; needs the scope admin
            #[argh(switch)]
            purge: bool,
            /// return as soon as the cluster has accepted the change
            #[argh(switch, short = 'd')]
            detach: bool,
            /// stop waiting after this time; 0 waits forever (default: 5m)
            #[argh(option, arg_name = "DURATION", default = "String::from(\"5m\")")]
            timeout: String,
        }

        impl From<$verb> for Removal {
            fn from($verb { deployments, volumes, purge, detach, timeout }: $verb) -> Removal {
                let volumes = volumes || purge;
                Removal { verb: $name, deployments, volumes, purge, detach, timeout }
            }
        }
    };
}

removal_verb! {
    /// remove deployments by name
    Delete, "delete"
}

removal_verb! {
    /// remove the deployment of the project in this directory
    Down, "down"
}

removal_verb! {
    /// remove deployments, like delete, but only by name
    Rm, "rm"
}

pub(crate) fn run(globals: &Globals, client: &Client, mut verb: Removal) -> Outcome {
    let limit = parse_timeout(&verb.timeout)?;
    if verb.deployments.is_empty() {
        verb.deployments.push(of_project(globals, client, &verb)?);
    } else if verb.verb != "delete" {
        refuse_services(globals, client, &verb.deployments)?;
    }
    let query = if verb.purge {
        purge_query(client)?
    } else {
        DeleteQuery { volumes: verb.volumes, purge: false }
    };
    confirm(globals, client, &verb, &query)?;
    verb.deployments.iter().try_for_each(|name| {
        project::with_deployment(globals, client, Some(name), |name| {
            remove(globals, client, &verb, name, query.clone(), limit)
        })
    })
}

/// Returns the options that erase a deployment's data at once. In a cluster that retires nothing yet,
/// each deletion with volumes does that.
pub fn purge_query(client: &Client) -> Result<DeleteQuery, Failure> {
    let purge = client.has_level(level::RETIRED_DEPLOYMENTS)?;
    Ok(DeleteQuery { volumes: true, purge })
}

/// Returns the deployment that a verb without arguments removes.
fn of_project(globals: &Globals, client: &Client, removal: &Removal) -> Result<String, Failure> {
    if removal.verb == "rm" {
        // In Compose, it removes only the containers that have stopped.
        let hint = "ended containers are removed automatically; `jaco down` removes the project";
        return Err(Fault::new(ErrorCode::Usage, "rm needs a deployment")
            .with("hint", hint)
            .into());
    }
    if let Some(name) = &globals.project.name {
        return Ok(name.clone());
    }
    let found = project::identify(globals)?;
    let name = found.name.name.to_string();
    let flag = removal.data_flag();
    let refusal = |message: String| {
        let hint = format!("`jaco delete {name}{flag}` removes it");
        Err(Fault::new(ErrorCode::Usage, message).with("hint", hint).into())
    };
    // A script whose variable for the name is empty must not lose data, in a terminal either.
    if removal.verb == "delete" && globals.yes && removal.volumes {
        return refusal(format!("delete{flag} --yes needs the name of the deployment"));
    }
    if removal.verb == "delete" && !globals.yes && !has_terminal() {
        return refusal("delete needs the name of the deployment without a terminal".to_owned());
    }
    if !found.name.explicit
        && let Some(fact) = origin::other(client, &name, &origin::of(&found.directory))
    {
        return refusal(format!("deployment {fact}, so it may be another project"));
    }
    Ok(name)
}

/// Rejects the names of the project's services, which is what Compose's verbs take. A deployment of
/// such a name is not what the user means.
fn refuse_services(globals: &Globals, client: &Client, names: &[String]) -> Outcome {
    let found = Project::find(globals, client)?;
    let Some(Project { name: project, services, deployments, is_selected }) = found else {
        return Ok(());
    };
    let is_foreign = |name: &&String| is_selected && **name != project && !services.contains(*name);
    if let Some(name) = names.iter().find(is_foreign) {
        let message = format!("{name} is not a part of project {project}");
        let hint = format!("`jaco delete {name}` removes a deployment of that name");
        return Err(Fault::new(ErrorCode::Usage, message).with("hint", hint).into());
    }
    let Some(name) = names.iter().find(|name| services.contains(name)) else { return Ok(()) };
    let mut hint = format!(
        "`jaco stop {project}/{name}` stops it; to remove it, delete it from the compose file and \
         run `jaco apply`"
    );
    if deployments.contains(name) {
        hint.push_str(&format!("; `jaco delete {name}` removes the deployment of that name"));
    }
    let message =
        format!("{name} is a service of {project}, and only whole deployments are removed");
    Err(Fault::new(ErrorCode::Usage, message).with("hint", hint).into())
}

fn remove(
    globals: &Globals,
    client: &Client,
    verb: &Removal,
    name: &str,
    query: DeleteQuery,
    limit: Millis,
) -> Outcome {
    let mut response = client.call(DeleteDeployment { name: name.to_owned(), query })?;
    response.warnings.iter().for_each(|warning| super::apply::print_warning(globals, warning));
    work::announce(globals, &response.work);
    if !verb.detach {
        reach(globals, client, &wait_for(name, WaitFor::Deleted, None, limit))?;
        if !response.pending_hosts.is_empty() {
            let nodes = client.call(ListNodes {})?.nodes;
            let is_pending = |host: &String| {
                nodes.iter().any(|node| node.hostname == *host && cannot_remove(node))
            };
            response.pending_hosts.retain(is_pending);
        }
    }
    response.deleted = !verb.detach;
    show(globals, &response, || text(&response));
    Ok(())
}

fn text(response: &DeletedView) -> String {
    let name = &response.deployment;
    let mut text = if !response.deleted {
        format!("Deleting deployment: {name}\n")
    } else if response.pending_hosts.is_empty() {
        format!("Deleted deployment: {name}\n")
    } else {
        let hosts = response.pending_hosts.join(", ");
        format!(
            "Deleted deployment: {name}, except on {hosts}; a node or Docker that is down removes \
             its part when it is back\n"
        )
    };
    text += &fate_of_data(response);
    text
}

/// Says until when the data stays, and what becomes of the rest. The question has the same lines.
fn fate_of_data(response: &DeletedView) -> String {
    let mut text = String::new();
    if let Some((until, command)) =
        response.retired_until.as_ref().zip(response.restore_command.as_ref())
    {
        text += &format!(
            "Its data stays until {until}, unless its node runs short of space. To bring it back:\n  \
             {command}\n"
        );
    }
    for note in &response.notes {
        text += &format!("{note}\n");
    }
    for VolumeView { name, host, .. } in &response.volumes_kept {
        text +=
            &format!("Kept adopted volume {name} on {host}; `docker volume rm` there deletes it\n");
    }
    for DirectoryView { host, path } in &response.directories_kept {
        text += &format!("Kept host directory {path} on {host}\n");
    }
    text
}

fn confirm(globals: &Globals, client: &Client, verb: &Removal, query: &DeleteQuery) -> Outcome {
    if globals.yes {
        return Ok(());
    }
    let names = verb.deployments.join(", ");
    if !has_terminal() {
        // Without a terminal, only deleting data requires explicit consent.
        if verb.volumes {
            let message =
                format!("{}{} needs --yes without a terminal", verb.verb, verb.data_flag());
            return Err(Failure::usage(message));
        }
        return Ok(());
    }
    for name in &verb.deployments {
        // The removal itself reports a wrong name.
        if let Ok(plan) = client.call_once(PlanDelete { name: name.clone(), query: query.clone() })
        {
            work::warn_before_question(&plan.work);
            fate_of_data(&plan).lines().for_each(eprint_line);
        }
    }
    let what = if verb.purge {
        ", and erase its data, that of its earlier deletions and its local backups for good"
    } else if verb.volumes {
        " and the data in its volumes"
    } else {
        ""
    };
    require_yes(&format!("Delete deployment {names}{what}?"))
        .inspect_err(|_| eprint_line("Nothing was deleted."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_result_names_what_is_left() {
        let mut response = DeletedView {
            deployment: "shop".into(),
            pending_hosts: vec!["b".into()],
            directories_kept: vec![DirectoryView { host: "a".into(), path: "/srv/db".into() }],
            ..DeletedView::default()
        };
        assert_eq!(
            text(&response),
            "Deleting deployment: shop\nKept host directory /srv/db on a\n"
        );
        response.deleted = true;
        assert!(text(&response).starts_with("Deleted deployment: shop, except on b;"));
        response.pending_hosts.clear();
        assert!(text(&response).starts_with("Deleted deployment: shop\n"));
        response.retired_until = Some("Monday".into());
        response.restore_command = Some("jaco apply".into());
        let expected = "stays until Monday, unless its node runs short of space. To bring it \
                        back:\n  jaco apply\nKept host";
        assert!(text(&response).contains(expected), "{}", text(&response));
    }
}
