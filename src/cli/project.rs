//! The project of the current directory, which supplies a missing deployment name and gives a bare
//! service name its meaning.

use crate::client::Client;
use crate::manifest::{OsFiles, load_options};
use crate::{Failure, Globals};
use jaco_endpoints::{GetReplica, ListDeployments};
use jaco_manifest::Identity;
use jaco_model::suggest::closest;
use jaco_model::view::DeploymentSummary;
use jaco_model::{ErrorCode, Fault};

/// Returns what the API takes for a target that the user typed: a deployment, `deployment/service`,
/// replica or instance. `None` means the project.
pub(crate) fn target(
    globals: &Globals,
    client: &Client,
    given: Option<&str>,
) -> Result<String, Failure> {
    let Some(word) = given else { return deployment(globals, None) };
    if word.contains('/') {
        return Ok(word.to_owned());
    }
    let (project, services) = match &globals.project.name {
        Some(name) => (name.clone(), Vec::new()),
        None => match identify(globals) {
            Ok(found) => (found.name.name.to_string(), found.services),
            Err(failure) if !globals.project.compose.is_empty() => return Err(failure),
            Err(_) => return Ok(word.to_owned()),
        },
    };
    if word == project {
        return Ok(project);
    }
    let deployments = client.call(ListDeployments {})?;
    let is_replica = || client.call(GetReplica { id: word.to_owned() }).is_ok();
    Ok(match is_service(word, &project, &services, &deployments, is_replica) {
        true => format!("{project}/{word}"),
        false => word.to_owned(),
    })
}

/// Returns the given deployment, or else that of the project.
pub(crate) fn deployment(globals: &Globals, given: Option<&str>) -> Result<String, Failure> {
    match given.or(globals.project.name.as_deref()) {
        Some(name) => Ok(name.to_owned()),
        None => Ok(identify(globals)?.name.name.to_string()),
    }
}

/// Identifies the project from its files, as `apply` would.
pub(crate) fn identify(globals: &Globals) -> Result<Identity, Failure> {
    jaco_manifest::identify(&load_options(&globals.project), &OsFiles).map_err(|problems| {
        let cause = problems.faults().into_iter().next().map(|it| it.message).unwrap_or_default();
        // That advice is for the verbs that read the files.
        let cause = cause.trim_end_matches("; pass --compose explicitly");
        let message = "name a deployment, or run this in the directory of a project";
        Fault::new(ErrorCode::Usage, message).with("cause", cause).into()
    })
}

/// Returns true if `word` means a service of the project. A deployment or replica of that name
/// wins. A misspelt service counts, so that the daemon suggests the right one.
fn is_service(
    word: &str,
    project: &str,
    in_files: &[String],
    deployments: &[DeploymentSummary],
    is_replica: impl FnOnce() -> bool,
) -> bool {
    let names = || deployments.iter().map(|it| it.name.as_str());
    let deployed = deployments.iter().filter(|it| it.name == project).flat_map(|it| &it.services);
    let services: Vec<&str> = deployed.chain(in_files).map(String::as_str).collect();
    let is_meant = services.contains(&word)
        || (closest(word, services).is_some() && closest(word, names()).is_none());
    // The id of a replica starts with the name of its deployment.
    let may_be_replica = names().any(|name| word.starts_with(&format!("{name}-")));
    is_meant && !names().any(|name| name == word) && !(may_be_replica && is_replica())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_is_a_service_unless_a_deployment_or_replica_has_it() {
        let deployed = |name: &str, services: &[&str]| DeploymentSummary {
            name: name.to_owned(),
            services: services.iter().map(|it| (*it).to_owned()).collect(),
            ..DeploymentSummary::default()
        };
        let deployments = [
            deployed("shop", &["web", "blog", "blog-db-0", "blog-feed", "worker"]),
            deployed("blog", &["db"]),
        ];
        for (word, wanted) in [
            ("web", true),
            ("mailer", true),
            ("wroker", true),
            ("blog-feed", true),
            ("blog", false),
            ("blogg", false),
            ("blog-db-0", false),
            ("shop-web-0", false),
            ("postgres", false),
        ] {
            let is_replica = || word.ends_with("-0");
            let found = is_service(word, "shop", &["mailer".to_owned()], &deployments, is_replica);
            assert_eq!(found, wanted, "{word}");
        }
    }
}
