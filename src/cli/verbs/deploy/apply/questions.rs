//! The questions before an apply. An apply asks them, and its plan lists them.

use crate::connect::client::Client;
use crate::output::eprint_line;
use crate::output::prompt::{has_terminal, require_yes};
use crate::project::manifest::Checked;
use crate::project::origin;
use crate::{Failure, Globals, Outcome};
use jaco_endpoints::ListRoutes;
use jaco_manifest::NameChoice;
use jaco_model::entity::Origin;
use jaco_model::{ErrorCode, Fault};

/// Returns the questions that only the client asks, in the form of the daemon's objections.
pub(crate) fn all(client: &Client, checked: &Checked) -> Vec<Fault> {
    let origin = origin::of(&checked.loaded.compose_dir);
    let other = other_project(client, &checked.loaded.name, &origin);
    let other = other.map(|fact| name_taken(&checked.documents.name, &fact));
    let risks = route_risks(client, checked).into_iter();
    let risks = risks.map(|risk| Fault::new(ErrorCode::Usage, risk));
    other.into_iter().chain(risks).map(|question| question.with_confirmation("yes")).collect()
}

/// Asks for confirmation if a name derived from the directory would replace another project's
/// deployment.
pub(crate) fn confirm_origin(
    globals: &Globals,
    client: &Client,
    choice: &NameChoice,
    origin: &Origin,
) -> Outcome {
    if globals.yes {
        return Ok(());
    }
    let Some(fact) = other_project(client, choice, origin) else { return Ok(()) };
    let name = choice.name.as_str();
    if !has_terminal() {
        return Err(name_taken(name, &fact).into());
    }
    eprint_line(&format!("Deployment {fact}; {}.", naming_advice(name)));
    require_yes("Apply these files to it?")
}

/// Says where the deployment was last applied from, if its name is derived and that is elsewhere.
fn other_project(client: &Client, choice: &NameChoice, origin: &Origin) -> Option<String> {
    if choice.explicit {
        return None;
    }
    origin::other(client, choice.name.as_str(), origin)
}

fn name_taken(name: &str, fact: &str) -> Fault {
    Fault::new(ErrorCode::AlreadyExists, format!("deployment {fact}"))
        .with_deployment(name)
        .with("hint", format!("{}; --yes applies these files to it", naming_advice(name)))
}

fn naming_advice(name: &str) -> String {
    format!(
        "if this is the same project, put `name: {name}` in the compose file; if not, choose \
         another name there or with --name"
    )
}

/// Asks for confirmation of each new route derived from labels, because the previous proxy may have
/// protected it in its own configuration.
pub fn confirm_routes(globals: &Globals, client: &Client, checked: &Checked) -> Outcome {
    if globals.yes {
        return Ok(());
    }
    for risk in route_risks(client, checked) {
        if !has_terminal() {
            return Err(Failure::usage(format!("{risk}; check that, then pass --yes")));
        }
        require_yes(&format!("{risk}. Continue?"))?;
    }
    Ok(())
}

pub fn route_risks(client: &Client, checked: &Checked) -> Vec<String> {
    let unconfirmed = &checked.outcome.unconfirmed_routes;
    if unconfirmed.is_empty() {
        return Vec::new();
    }
    // Without a cluster every route is new.
    let mut served = client.call_once(ListRoutes { query: Default::default() }).unwrap_or_default();
    served.retain(|route| route.port.is_some());
    let mut risks = Vec::new();
    for [domain, path, doubt] in unconfirmed {
        if !served.iter().any(|route| route.domain == *domain && route.path == *path) {
            risks.push(format!(
                "{domain}{path} becomes public with only the access rules in its labels, but {doubt}"
            ));
        }
    }
    risks
}

/// Returns true if the daemon asks whether two deployments of one project, or two replicas of a
/// database, may write to the same data, and the user agrees.
pub(super) fn confirm_sharing(globals: &Globals, failure: &Failure) -> Result<bool, Failure> {
    let Some(fault) = failure.fault() else { return Ok(false) };
    if !fault.asks_to_share_data() {
        return Ok(false);
    }
    if globals.yes || !has_terminal() {
        return Ok(globals.yes);
    }
    require_yes(&format!("The {}. Let both write?", fault.message))?;
    Ok(true)
}
