//! Follows a request for a local backup like an operation, and checks local repositories.

use super::source::backup_view;
use crate::server::context::Api;
use jaco_api_core::backups::Listing;
use jaco_api_core::backups::local::{Answer, answer, find_request};
use jaco_endpoints::view::{OperationKind, OperationPhase, OperationView, Warning};
use jaco_model::local_backup::{LOCAL_TARGET, LocalRepository, Omission};
use jaco_model::{ErrorCode, Fault, prose};
use jaco_state::{State, host_of};

/// Returns `None` unless `id` is that of a request for a local backup.
pub(super) fn request_view(state: &State, id: u64) -> Option<OperationView> {
    let request = find_request(state, id)?;
    let mut view = OperationView {
        id,
        group: request.group.to_string(),
        kind: OperationKind::Backup,
        node: host_of(state, &request.node),
        target: LOCAL_TARGET.to_owned(),
        phase: OperationPhase::Capturing,
        ..OperationView::default()
    };
    let Some(Answer { result, omissions }) = answer(state, request) else { return Some(view) };
    view.ended = true;
    view.warnings = omissions.iter().map(omission_warning).collect();
    match result {
        Ok(backup) => {
            view.phase = OperationPhase::Succeeded;
            view.backup = Some(backup_view(&backup));
        }
        Err(fault) => {
            view.phase = OperationPhase::Failed;
            view.error = Some(fault);
        }
    }
    Some(view)
}

fn omission_warning(Omission { services, reason }: &Omission) -> Warning {
    let message =
        format!("the backup lacks the data of {}, because {reason}", prose::list(services));
    Fault::new(ErrorCode::BackupIncomplete, message)
}

/// Returns the repositories that have the backups of a list. A target's list has none.
fn repositories<'a>(state: &'a State, listing: &Listing) -> Vec<&'a LocalRepository> {
    let backups = listing.catalog.backups.iter();
    let mut all = Vec::from_iter(backups.filter_map(|own| listing.local_repository(state, own)));
    all.sort_by(|one, other| one.key.cmp(&other.key));
    all.dedup_by(|one, other| one.key == other.key);
    all
}

/// Returns a warning for each node with backups of the list that is down.
pub(super) fn unreadable(state: &State, listing: &Listing) -> Vec<Warning> {
    let all = repositories(state, listing).into_iter();
    all.filter_map(|repository| state.check_local_readable(repository).err()).collect()
}

/// Reads all data of a list of local backups, and notes the damage in it.
pub(super) async fn check(api: &Api, listing: &mut Listing) -> Result<(), Fault> {
    let state = api.states.unfiltered();
    for repository in repositories(&state, listing) {
        state.check_local_readable(repository)?;
        let checked = api.backend.check_local_backups(repository.key.clone()).await?;
        listing.note_damage(repository, &checked);
    }
    Ok(())
}
