//! The data group that the verbs for backups, restores and moves act on.

use crate::connect::client::Client;
use crate::output::show;
use crate::verbs::deploy::apply::print_warning;
use crate::wait::operations;
use crate::{Failure, Format, Globals, Outcome, project};
use jaco_endpoints::view::{GroupRequest, OperationView};
use jaco_model::{ErrorCode, Fault};

/// A data group as the user has named it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) deployment: String,
    pub(super) service: String,
    pub(super) replica: Option<String>,
}

impl Group {
    /// Parses `[deployment/]service[@replica]`. The deployment defaults to the project.
    pub(super) fn parse(
        globals: &Globals,
        word: &str,
        replica: Option<&str>,
    ) -> Result<Group, Failure> {
        let (name, replica) = match (word.split_once('@'), replica) {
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

    /// Returns the path parameter and the body of a call.
    pub(super) fn into_request(self) -> (String, GroupRequest) {
        (self.deployment, GroupRequest { service: self.service, replica: self.replica })
    }
}

/// Replaces the message of a failed search for a project by the full form of a group.
fn without_project(name: &str, mut failure: Failure) -> Failure {
    if let Failure::Fault(body) = &mut failure {
        body.error.message = format!(
            "write DEPLOYMENT/SERVICE: {name} alone is taken for a service of a project, and none \
             was found"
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
pub(super) fn show_canceled(globals: &Globals, operation: &OperationView) {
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
