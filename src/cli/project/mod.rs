//! The project of the current directory, which supplies a missing deployment name and gives a bare
//! service name its meaning.
//!
//! The files of this folder find, decrypt, check and upload a project's files, from `manifest` on.
//! `commit` reads them for a follow.

pub(crate) mod age_keys;
pub(crate) mod commit;
mod docker_proxies;
pub(crate) mod encrypted_files;
pub(crate) mod input_flags;
pub(crate) mod manifest;
pub(crate) mod notices;
pub(crate) mod origin;
pub(crate) mod upload;
mod upload_cache;
mod upload_checks;

use crate::connect::client::Client;
use crate::{Failure, Globals, Outcome};
use input_flags::InputFlags;
use jaco_endpoints::{GetReplica, ListDeployments, ListReplicas, ReplicasQuery};
use jaco_manifest::Identity;
use jaco_model::suggest::closest;
use jaco_model::{ErrorCode, Fault};
use manifest::{OsFiles, load_options};

/// The selected project, and the names that its cluster knows.
#[derive(Debug)]
pub(crate) struct Project {
    pub(crate) name: String,
    /// The services in the files and those that are deployed.
    pub(crate) services: Vec<String>,
    /// All deployments of the cluster.
    pub(crate) deployments: Vec<String>,
    /// The command line selects the project, with `compose`, `-p` or the like.
    pub(crate) is_selected: bool,
}

impl Project {
    /// Returns `None`, without a request, if there is no project here.
    pub(crate) fn find(globals: &Globals, client: &Client) -> Result<Option<Project>, Failure> {
        let (name, mut services) = match &globals.project.name {
            Some(name) => (name.clone(), Vec::new()),
            None => match identify(globals) {
                Ok(found) => (found.name.name.to_string(), found.services),
                Err(failure) if is_selected(globals) => return Err(failure),
                Err(_) => return Ok(None),
            },
        };
        let all = client.call(ListDeployments {})?;
        for deployment in all.iter().filter(|deployment| deployment.name == name) {
            services.extend(deployment.services.clone());
        }
        let deployments = all.into_iter().map(|deployment| deployment.name).collect();
        Ok(Some(Project { name, services, deployments, is_selected: is_selected(globals) }))
    }

    /// Returns true if `word` means one of the services. A deployment or replica of that name wins.
    /// A misspelt service counts, so that the daemon suggests the right one.
    fn means_service(&self, word: &str, is_replica: impl FnOnce() -> bool) -> bool {
        let services = || self.services.iter().map(String::as_str);
        let deployments = || self.deployments.iter().map(String::as_str);
        // `compose stop db` must not stop another deployment that is named `db`.
        if self.is_selected && deployments().any(|name| name == word) {
            return word != self.name || services().any(|name| name == word);
        }
        let is_meant = services().any(|name| name == word)
            || (closest(word, services()).is_some() && closest(word, deployments()).is_none());
        // The id of a replica starts with the name of its deployment.
        let may_be_replica = deployments().any(|name| word.starts_with(&format!("{name}-")));
        is_meant && !deployments().any(|name| name == word) && !(may_be_replica && is_replica())
    }
}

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
    let Some(project) = Project::find(globals, client)? else { return Ok(word.to_owned()) };
    let is_replica = || client.call(GetReplica { id: word.to_owned() }).is_ok();
    Ok(if project.means_service(word, is_replica) {
        format!("{}/{word}", project.name)
    } else {
        word.to_owned()
    })
}

/// Like [`target`], for a verb that changes several, one after the other. It checks that all exist,
/// so that a typing error fails before the first change.
pub(crate) fn targets(
    globals: &Globals,
    client: &Client,
    given: &[String],
) -> Result<Vec<String>, Failure> {
    if given.is_empty() {
        return Ok(vec![deployment(globals, None)?]);
    }
    let resolve = |word: &String| {
        let target = target(globals, client, Some(word))?;
        if given.len() > 1 {
            let query = ReplicasQuery { target: Some(target.clone()), ..ReplicasQuery::default() };
            client.call(ListReplicas { query })?;
        }
        Ok(target)
    };
    given.iter().map(resolve).collect()
}

/// Like [`target`], for a verb that shows the whole cluster unless a target or project is given.
pub(crate) fn filter(
    globals: &Globals,
    client: &Client,
    given: Option<&str>,
) -> Result<Option<String>, Failure> {
    if given.is_none() && !is_selected(globals) {
        return Ok(None);
    }
    target(globals, client, given).map(Some)
}

fn is_selected(globals: &Globals) -> bool {
    let flags = &globals.project;
    flags.name.is_some() || flags.path.is_some() || !flags.compose.is_empty()
}

/// Runs a verb that takes only whole deployments, and explains that if it was given a service.
pub(crate) fn with_deployment(
    globals: &Globals,
    client: &Client,
    given: Option<&str>,
    run: impl FnOnce(&str) -> Outcome,
) -> Outcome {
    let name = deployment(globals, given)?;
    let mut outcome = run(&name);
    if let Err(Failure::Fault(body)) = &mut outcome
        && body.error.code == ErrorCode::DeploymentNotFound
        && given.is_some()
        && let Ok(Some(Project { name: project, services, .. })) = Project::find(globals, client)
        && services.contains(&name)
        && project != name
    {
        let hint = format!("{name} is a service; this command takes all of deployment {project}");
        body.error.details.insert("hint".to_owned(), hint);
    }
    outcome
}

/// Returns the error for a PATH that has no project and is the name of a service, as in `up web`.
pub(crate) fn service_as_path(globals: &Globals, flags: &InputFlags) -> Option<Failure> {
    if flags.commit.is_some() {
        return None;
    }
    let word = flags.path.as_ref()?;
    let find = |flags: &InputFlags| jaco_manifest::identify(&load_options(flags), &OsFiles).ok();
    let project = find(&InputFlags { path: globals.project.path.clone(), ..flags.clone() })?;
    if !project.services.contains(word) || find(flags).is_some() {
        return None;
    }
    let message = format!("{word} is a service, and this command takes the whole project");
    let hint = format!(
        "`jaco apply` replaces only what has changed; `jaco start {word}` starts one service"
    );
    Some(Fault::new(ErrorCode::Usage, message).with("hint", hint).into())
}

/// Explains JACO's names if an unknown one has the form of Swarm's or Compose's, such as `shop_web`.
pub(crate) fn explain_names(mut failure: Failure) -> Failure {
    if let Failure::Fault(body) = &mut failure
        && body.error.code == ErrorCode::DeploymentNotFound
        && body.error.deployment().or(body.error.name()).is_some_and(|name| name.contains('_'))
    {
        let hint = "a service is DEPLOYMENT/SERVICE, and `jaco ps` lists the names of replicas";
        body.error.details.entry("hint".to_owned()).or_insert_with(|| hint.to_owned());
    }
    failure
}

/// Returns true if the daemon does not know the name that it was given.
pub(crate) fn is_unknown(failure: &Failure) -> bool {
    failure.is(ErrorCode::DeploymentNotFound) || failure.is(ErrorCode::NotFound)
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
        let cause =
            problems.faults().into_iter().next().map(|fault| fault.message).unwrap_or_default();
        let message = if is_selected(globals) {
            "the project was not found; run this in its directory, or name it with -p"
        } else {
            "name a deployment, or run this in the directory of a project"
        };
        Fault::new(ErrorCode::Usage, message).with("cause", cause).into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_is_a_service_unless_a_deployment_or_replica_has_it() {
        let names = |names: &str| names.split(' ').map(str::to_owned).collect();
        let project = Project {
            name: "shop".to_owned(),
            services: names("web blog blog-db-0 blog-feed worker"),
            deployments: names("shop blog redis"),
            is_selected: false,
        };
        for (word, wanted) in [
            ("web", true),
            ("wroker", true),
            ("blog-feed", true),
            ("blog", false),
            ("blogg", false),
            ("blog-db-0", false),
            ("shop-web-0", false),
            ("postgres", false),
        ] {
            assert_eq!(project.means_service(word, || word.ends_with("-0")), wanted, "{word}");
        }
        let selected = Project { is_selected: true, ..project };
        for (word, wanted) in [("blog", true), ("redis", true), ("shop", false)] {
            assert_eq!(selected.means_service(word, || false), wanted, "{word}");
        }
    }
}
