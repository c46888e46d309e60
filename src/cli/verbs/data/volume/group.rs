//! The data groups that the verbs for backups, restores and moves act on.

use super::failures::for_each;
use crate::connect::client::Client;
use crate::output::{as_list, notice, show};
use crate::verbs::deploy::apply::print_warning;
use crate::wait::operations;
use crate::{Failure, Format, Globals, Outcome, project};
use jaco_endpoints::ListDataGroups;
use jaco_endpoints::view::{DataGroupView, DataGroupsView, GroupRequest, OperationView};
use jaco_model::entity::GroupKey;
use jaco_model::name::is_deployment_name;
use jaco_model::{ErrorCode, Fault};
use std::collections::BTreeMap;

/// The data that the argument of a verb names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    Service(Group),
    /// It has at least one group.
    Deployment {
        name: String,
        groups: Vec<DataGroupView>,
    },
}

impl Subject {
    /// Takes `name/` for a deployment. A bare name is one only if the project has no such service.
    pub(super) fn resolve(
        globals: &Globals,
        client: &Client,
        word: &str,
        replica: Option<&str>,
    ) -> Result<Subject, Failure> {
        let list = |name: &str| client.call(ListDataGroups { name: name.to_owned() });
        Subject::resolve_with(globals, word, replica, list)
    }

    fn resolve_with(
        globals: &Globals,
        word: &str,
        replica: Option<&str>,
        list: impl Fn(&str) -> Result<DataGroupsView, Failure>,
    ) -> Result<Subject, Failure> {
        if let Some(name) = word.strip_suffix('/').filter(|name| is_deployment_name(name)) {
            if replica.is_some() {
                return Err(Failure::usage(format!("{word} is a deployment, so omit --replica")));
            }
            return Subject::of_deployment(name, list(name)?);
        }
        let service = Group::parse(globals, word, replica);
        if replica.is_some() || !is_deployment_name(word) {
            return service.map(Subject::Service);
        }
        if let Ok(group) = &service {
            let has_word = |services: &[String]| services.iter().any(|name| name == word);
            if project::identify(globals).is_ok_and(|project| has_word(&project.services))
                || if_known(list(&group.deployment))?.is_some_and(|own| has_word(&own.services))
            {
                return service.map(Subject::Service);
            }
        }
        match if_known(list(word))? {
            Some(listed) => Subject::of_deployment(word, listed),
            None => service.map(Subject::Service),
        }
    }

    fn of_deployment(name: &str, listed: DataGroupsView) -> Result<Subject, Failure> {
        if listed.groups.is_empty() {
            let message = format!("{name} has no local volume and no writable host directory");
            return Err(Fault::new(ErrorCode::NotFound, message)
                .about_data()
                .with_name(name)
                .into());
        }
        Ok(Subject::Deployment { name: name.to_owned(), groups: listed.groups })
    }

    /// Like [`Subject::resolve`], for reading backups. With a `target`, `name/` need not be deployed.
    pub(super) fn resolve_saved(
        globals: &Globals,
        client: &Client,
        word: &str,
        replica: Option<&str>,
        target: Option<&str>,
    ) -> Result<Subject, Failure> {
        let resolved = Subject::resolve(globals, client, word, replica);
        let is_gone =
            resolved.as_ref().is_err_and(|failure| failure.is(ErrorCode::DeploymentNotFound));
        if is_gone && target.is_some() {
            let project =
                DataGroupView { service: GroupKey::PROJECT.to_owned(), ..DataGroupView::default() };
            let name = word.trim_end_matches('/').to_owned();
            return Ok(Subject::Deployment { name, groups: vec![project] });
        }
        resolved
    }

    /// Runs a verb. The results for a deployment are a list, however many groups it has.
    pub(super) fn run(
        self,
        globals: &Globals,
        verb: impl FnOnce(&Globals, Subject) -> Outcome,
    ) -> Outcome {
        if matches!(self, Subject::Service(_)) {
            return verb(globals, self);
        }
        as_list(globals, |globals| verb(globals, self))
    }

    /// Lets the groups of a deployment that have no target count as not backed up, if another has one.
    pub(super) fn prefer_targets(&mut self) {
        if let Subject::Deployment { groups, .. } = self
            && groups.iter().any(|group| group.target.is_some())
        {
            for group in groups {
                group.has_local_backups = false;
            }
        }
    }

    /// Leaves on each node one group without a target, because its local backup has the others too.
    /// A group that only has earlier local backups counts as not backed up, because it gets no new one.
    pub(super) fn merge_local_groups(&mut self, globals: &Globals) {
        let Subject::Deployment { groups, .. } = self else { return };
        for group in groups.iter_mut() {
            group.has_local_backups = group.gets_local_backups;
        }
        let mut first_on_node = BTreeMap::new();
        groups.retain(|group| {
            if group.target.is_some() || !group.has_local_backups {
                return true;
            }
            let first = first_on_node.entry(group.node.clone()).or_insert(group.group.clone());
            let is_first = *first == group.group;
            if !is_first {
                notice(globals, &format!("{} shares its local backups with {first}", group.group));
            }
            is_first
        });
    }

    pub(super) fn into_groups(self) -> Vec<Group> {
        match self {
            Subject::Service(group) => vec![group],
            Subject::Deployment { name, groups } => {
                groups.iter().map(|group| Group::of(&name, group)).collect()
            }
        }
    }

    /// Returns the groups that have a `backup` or local backups, and names the others. If none has, it
    /// returns the first, for which the server says what to do.
    pub(super) fn into_backed_up(mut self, globals: &Globals) -> Vec<Group> {
        if let Subject::Deployment { groups, .. } = &mut self {
            let is_unsaved =
                |group: &DataGroupView| group.target.is_none() && !group.has_local_backups;
            if groups.iter().all(is_unsaved) {
                groups.truncate(1);
            } else {
                for skipped in groups.extract_if(.., |group| is_unsaved(group)) {
                    notice(globals, &format!("Skipping {}, which has no `backup`", skipped.group));
                }
            }
        }
        self.into_groups()
    }
}

/// Returns `None` for a deployment that the caller does not see.
fn if_known(listed: Result<DataGroupsView, Failure>) -> Result<Option<DataGroupsView>, Failure> {
    let unknown = [ErrorCode::DeploymentNotFound, ErrorCode::Forbidden];
    match listed {
        Err(failure) if unknown.iter().any(|code| failure.is(*code)) => Ok(None),
        listed => listed.map(Some),
    }
}

/// Cancels the operation of each group that has one, and fails if none has.
pub(super) fn cancel_each(
    globals: &Globals,
    subject: Subject,
    cancel: impl FnMut(Group) -> Result<OperationView, Failure>,
) -> Outcome {
    subject.run(globals, |globals, subject| {
        let (idle, mut results): (Vec<_>, Vec<_>) =
            subject.into_groups().into_iter().map(cancel).partition(|result| {
                result.as_ref().is_err_and(|failure| failure.is(ErrorCode::NotFound))
            });
        if results.is_empty() {
            results.extend(idle.into_iter().take(1));
        }
        for_each(globals, results, |result| {
            result.map(|operation| show_canceled(globals, &operation))
        })
    })
}

/// A data group as the user has named it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) deployment: String,
    pub(super) service: String,
    pub(super) replica: Option<String>,
}

impl Group {
    pub(super) fn of(deployment: &str, view: &DataGroupView) -> Group {
        let DataGroupView { service, replica, .. } = view.clone();
        Group { deployment: deployment.to_owned(), service, replica }
    }

    /// Parses `[deployment/]service[@replica]`. The deployment defaults to the project.
    pub(super) fn parse(
        globals: &Globals,
        word: &str,
        replica: Option<&str>,
    ) -> Result<Group, Failure> {
        let is_project = word.rsplit('/').next() == Some(GroupKey::PROJECT);
        let with_replica = if is_project { None } else { word.split_once('@') };
        let (name, replica) = match (with_replica, replica) {
            (Some(_), Some(_)) => {
                return Err(Failure::usage(format!("{word} names a replica, so omit --replica")));
            }
            (Some((name, replica)), None) => (name, Some(replica)),
            (None, replica) => (word, replica),
        };
        let (deployment, service) = match name.split_once('/') {
            Some((deployment, service)) => (Some(deployment), service),
            None => (None, name),
        };
        if deployment == Some("") || service.is_empty() {
            return Err(Failure::usage(format!("{word} is not SERVICE or DEPLOYMENT/SERVICE")));
        }
        let deployment = project::deployment(globals, deployment)
            .map_err(|failure| without_project(name, failure))?;
        Ok(Group { deployment, service: service.to_owned(), replica: replica.map(str::to_owned) })
    }

    /// Returns the word that [`Group::parse`] takes.
    pub(super) fn name(&self) -> String {
        let replica = self.replica.as_ref().map(|replica| format!("@{replica}"));
        format!("{}/{}{}", self.deployment, self.service, replica.unwrap_or_default())
    }

    /// Returns the path parameter and the body of a call.
    pub(super) fn into_request(self) -> (String, GroupRequest) {
        (self.deployment, GroupRequest { service: self.service, replica: self.replica })
    }
}

/// Replaces the message of a failed search for a project by the full form of a group.
fn without_project(name: &str, mut failure: Failure) -> Failure {
    if let Failure::Fault(body) = &mut failure {
        body.error.message = format!(
            "write DEPLOYMENT/SERVICE: {name} is no deployment, and no project was found of which \
             it could be a service"
        );
    }
    failure
}

/// Waits for the end of an operation, prints its new warnings, and fails unless it has succeeded.
pub(super) fn await_success(
    globals: &Globals,
    client: &Client,
    operation: &mut OperationView,
) -> Outcome {
    let printed = operation.warnings.len();
    operations::watch(globals, client, operation)?;
    let new = operation.warnings[printed..].iter().filter(|warning| !is_failed_hook(warning));
    new.for_each(|warning| print_warning(globals, warning));
    let Some(fault) = operations::fault(operation) else { return Ok(()) };
    if globals.output != Format::Table {
        show(globals, operation, String::new);
    }
    Err(fault.into())
}

/// Returns true for the warning of a stored backup whose `after` hook has failed. It is an error of
/// the verb, because the service may be left locked.
pub(super) fn is_failed_hook(warning: &Fault) -> bool {
    warning.code == ErrorCode::HookFailed
}

/// Prints the response to `--cancel`.
fn show_canceled(globals: &Globals, operation: &OperationView) {
    operation.warnings.iter().for_each(|warning| print_warning(globals, warning));
    show(globals, operation, || {
        format!("Canceled the {} of {}\n", operation.kind, operation.group)
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_word_outside_a_project_is_told_the_full_form() {
        let mut globals = Globals::from_environment().unwrap();
        globals.project.name = None;
        globals.project.path = Some("/nonexistent".into());
        let failure = Group::parse(&globals, "pg", None).unwrap_err();
        assert!(failure.fault().unwrap().message.starts_with("write DEPLOYMENT/SERVICE"));
    }

    /// Resolves a word in a cluster with the deployments `gitea`, which has a service `gitea`, and
    /// `shop`.
    fn resolve(project: Option<&str>, word: &str) -> Option<String> {
        let mut globals = Globals::from_environment().unwrap();
        globals.project.name = project.map(str::to_owned);
        globals.project.path = Some("/nonexistent".into());
        let list = |name: &str| {
            let service = match name {
                "gitea" => "gitea",
                "shop" => "db",
                "silent" => return Err(Fault::new(ErrorCode::Unreachable, "no answer").into()),
                _ => return Err(Fault::new(ErrorCode::DeploymentNotFound, "none").into()),
            };
            let groups = vec![DataGroupView::default()];
            Ok(DataGroupsView { services: vec![service.to_owned()], groups })
        };
        Some(match Subject::resolve_with(&globals, word, None, list).ok()? {
            Subject::Service(group) => format!("{}/{}", group.deployment, group.service),
            Subject::Deployment { name, .. } => format!("all of {name}"),
        })
    }

    #[test]
    fn a_bare_name_is_a_deployment_only_if_it_is_no_service() {
        for (project, word, expected) in [
            (Some("gitea"), "gitea", Some("gitea/gitea")),
            (Some("gitea"), "gitea/", Some("all of gitea")),
            (Some("shop"), "shop", Some("all of shop")),
            (Some("shop"), "removed", Some("shop/removed")),
            (Some("silent"), "gitea", None),
            (None, "gitea", Some("all of gitea")),
            (None, "shop/@project", Some("shop/@project")),
            (None, "db", None),
            (None, "/", None),
        ] {
            assert_eq!(resolve(project, word).as_deref(), expected, "{word} in {project:?}");
        }
    }

    #[test]
    fn a_group_with_only_earlier_local_backups_does_not_stand_for_its_node() {
        let globals = Globals::from_environment().unwrap();
        let view = |service: &str| DataGroupView {
            group: format!("shop/{service}"),
            service: service.to_owned(),
            node: Some("a".to_owned()),
            has_local_backups: true,
            gets_local_backups: service != "cache",
            ..DataGroupView::default()
        };
        let groups = ["cache", "db", "uploads"].map(view).into();
        let mut subject = Subject::Deployment { name: "shop".to_owned(), groups };
        subject.merge_local_groups(&globals);
        let asked = subject.into_backed_up(&globals);
        assert_eq!(Vec::from_iter(asked.iter().map(Group::name)), ["shop/db"]);
    }

    #[test]
    fn a_group_is_named_as_messages_print_it() {
        let mut globals = Globals::from_environment().unwrap();
        globals.project.name = Some("here".to_owned());
        let parse = |word, replica| {
            let Group { deployment, service, replica } =
                Group::parse(&globals, word, replica).ok()?;
            Some(format!("{deployment} {service} {}", replica.unwrap_or_default()))
        };
        assert_eq!(parse("shop/db", None).unwrap(), "shop db ");
        assert_eq!(parse("db", Some("2")).unwrap(), "here db 2");
        assert_eq!(parse("shop/db@1", None).unwrap(), "shop db 1");
        for (word, replica) in [("shop/db@1", Some("2")), ("shop/", None), ("/db", None)] {
            assert_eq!(parse(word, replica), None, "{word}");
        }
    }
}
