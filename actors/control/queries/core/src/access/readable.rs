//! The output of runs and the content that a token may read.
//!
//! The output of a one-off run is what a person saw and typed, so it is only for callers who could
//! have started the run.

use jaco_model::access::Rights;
use jaco_model::entity::{Run, Trigger};
use jaco_model::{ContentId, DeploymentName, ErrorCode, Fault};
use jaco_state::State;
use std::collections::BTreeSet;

/// Fails unless a caller with `rights` may read the log of a run.
pub fn check_run_output(state: &State, rights: &Rights, run: &Run) -> Result<(), Fault> {
    if run.trigger != Trigger::Command || rights.is_admin() {
        return Ok(());
    }
    if !rights.deploys(&run.deployment) {
        return Err(lacks_scope(run));
    }
    if rights.privileged {
        return Ok(());
    }
    let own_revision = state.revision(&run.deployment, run.revision);
    let Some(record) = own_revision.or_else(|| state.current(&run.deployment)) else {
        return Ok(());
    };
    state.check_unprivileged_session(&record.spec, &run.service, &BTreeSet::new())
}

fn lacks_scope(run: &Run) -> Fault {
    let required = format!("deploy:{}", run.deployment);
    let message = format!("{} is a one-off run, whose output needs the scope {required}", run.id);
    Fault::new(ErrorCode::Forbidden, message)
        .with("required", required)
        .with("hint", "`jaco get jobs` shows its result")
}

/// Returns the content of a deployment's own files, secrets, configs and images. The content of
/// cluster secrets and of credentials is not its own, even while it uses them.
pub fn own_content<'a>(state: &'a State, name: &'a DeploymentName) -> BTreeSet<&'a ContentId> {
    let files = state.kept_records(name).flat_map(|record| record.spec.files());
    let files = files.filter(|file| file.source.external().is_none()).map(|file| &file.content);
    let objects =
        state.objects.values().filter(|object| object.key.deployment.as_ref() == Some(name));
    let images = state.images.values().filter(|image| state.has_image(name, &image.digest));
    files
        .chain(objects.map(|object| &object.content))
        .chain(images.map(|image| &image.content))
        .collect()
}
