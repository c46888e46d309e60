//! `jaco get deployment`: one revision of a deployment, with its documents.

use super::key_values;
use crate::connect::client::Client;
use crate::output::{Table, notice, short_digest, show, state};
use crate::{Failure, Globals, Outcome, project};
use argh::{ArgsInfo, FromArgs};
use jaco_endpoints::view::{DeploymentView, ServiceMode, ServiceSummary};
use jaco_endpoints::{DeploymentQuery, GetDeployment, ListDeployments};
use jaco_model::ErrorCode;

/// show a deployment with its services and files
#[derive(Debug, Default, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "deployment")]
pub(super) struct Deployment {
    /// the name of the deployment (default: this directory's project)
    #[argh(positional, arg_name = "DEPLOYMENT")]
    deployment: Option<String>,
    /// show this revision (default: the current one)
    #[argh(option, arg_name = "N")]
    revision: Option<u64>,
    /// also show values that look like secrets
    #[argh(switch)]
    reveal: bool,
}

pub(super) fn run(globals: &Globals, client: &Client, verb: &Deployment) -> Outcome {
    project::with_deployment(globals, client, verb.deployment.as_deref(), |name| {
        show_revision(globals, client, name, verb)
    })
}

pub(crate) fn show_current(globals: &Globals, client: &Client, name: &str) -> Outcome {
    show_revision(globals, client, name, &Deployment::default())
}

fn show_revision(globals: &Globals, client: &Client, name: &str, verb: &Deployment) -> Outcome {
    let needs_documents = verb.revision.is_some() || verb.reveal;
    let query = DeploymentQuery { revision: verb.revision, reveal: verb.reveal };
    let view = match client.call(GetDeployment { name: name.to_owned(), query }) {
        Err(failure) if failure.is(ErrorCode::Forbidden) && !needs_documents => {
            return summary(globals, client, name, failure);
        }
        view => view?,
    };
    show(globals, &view, || text(globals, &view));
    Ok(())
}

/// Shows what a token without access to the documents may read, or fails with `refusal`.
fn summary(globals: &Globals, client: &Client, name: &str, refusal: Failure) -> Outcome {
    let all = client.call(ListDeployments {})?;
    let found = all.iter().find(|deployment| deployment.name == name).ok_or(refusal)?;
    show(globals, found, || {
        key_values(&[
            ("Deployment", found.name.clone()),
            ("Revision", found.revision.to_string()),
            (
                "Previous",
                found.previous_revision.map(|revision| revision.to_string()).unwrap_or_default(),
            ),
            ("Status", state(globals, &found.state)),
            ("Services", found.services.join(", ")),
        ])
    });
    notice(globals, &format!("Its documents need the scope deploy:{}.", found.name));
    Ok(())
}

fn text(globals: &Globals, view: &DeploymentView) -> String {
    let previous = view.previous_revision.map(|revision| revision.to_string());
    let mut text = key_values(&[
        ("Deployment", view.name.clone()),
        ("Revision", view.applied_revision.to_string()),
        ("Previous", previous.unwrap_or_default()),
        ("Status", state(globals, &view.status)),
        ("Applied from", view.origin_directory.clone()),
        ("Applied by", view.origin_user.clone()),
    ]);
    let table = Table::of(&view.services)
        .column("SERVICE", |service| &service.name)
        .column("REPLICAS", replicas)
        .column("PLACEMENT", |service| &service.placement)
        .column("HOSTS", |service| service.hosts.join(", "))
        .column("NETWORKS", |service| service.networks.join(", "))
        .column("IMAGE", |service| &service.image)
        .column("DIGEST", |service| short_digest(globals, &service.digest))
        .spare(&["DIGEST", "NETWORKS"])
        .whole("IMAGE");
    text.push_str(&format!("\nServices:\n{}", table.fit(globals.width())));
    for (name, document) in [("jaco.yaml", &view.jaco_yaml), ("compose.yaml", &view.compose_yaml)] {
        if !document.is_empty() {
            let masked = if view.env_masked { " (secret values masked)" } else { "" };
            text.push_str(&format!("\n{name}:{masked}\n{}\n", document.trim_end()));
        }
    }
    text
}

/// Returns the replica count, or `global` for a service that runs on every node.
fn replicas(service: &ServiceSummary) -> String {
    match service.mode {
        ServiceMode::Global => "global".to_owned(),
        _ => service.replicas.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deployment_is_a_block_its_services_and_its_documents() {
        let view = DeploymentView {
            name: "shop".into(),
            applied_revision: 2,
            previous_revision: Some(1),
            status: "active".into(),
            services: vec![ServiceSummary {
                name: "web".into(),
                replicas: 2,
                placement: "spread".into(),
                networks: vec!["default".into()],
                image: "nginx".into(),
                digest: "sha256:12".into(),
                mode: "replicated".into(),
                ..ServiceSummary::default()
            }],
            compose_yaml: "services:\n  web:\n    image: nginx\n".into(),
            ..DeploymentView::default()
        };
        assert_eq!(
            text(&Globals::plain(), &view),
            "\
Deployment:    shop
Revision:      2
Previous:      1
Status:        ACTIVE
Applied from:  -
Applied by:    -

Services:
SERVICE  REPLICAS  PLACEMENT  HOSTS  NETWORKS  IMAGE  DIGEST
web      2         spread     -      default   nginx  sha256:12

compose.yaml:
services:
  web:
    image: nginx
"
        );
    }
}
