//! The section of `jaco status` about the moves that are in progress, or have just failed.

use super::display::{activity, amounts};
use jaco_endpoints::view::{DeploymentRow, OperationView};

/// Returns the section with its title, or nothing if there is no move to show.
pub(crate) fn section(rows: &[DeploymentRow]) -> String {
    let lines = String::from_iter(rows.iter().flat_map(|row| &row.moves).filter_map(line));
    if lines.is_empty() { lines } else { format!("\nMoves:\n{lines}") }
}

fn line(operation: &OperationView) -> Option<String> {
    let moving = operation.moving.as_ref()?;
    let subject = format!("{} from {} to {}", operation.group, moving.from, operation.node);
    if let Some(fault) = &operation.error {
        let hint = fault.detail("hint").map(|hint| format!(" ({hint})")).unwrap_or_default();
        return Some(format!("{subject}: failed: {}{hint}\n", fault.message));
    }
    let progress = moving.progress.map(|progress| format!("; {}", amounts(progress)));
    Some(format!("{subject}: {}{}\n", activity(operation), progress.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{MoveProgressView, MoveView, OperationPhase};
    use jaco_model::{ErrorCode, Fault};

    fn operation(group: &str, phase: OperationPhase, moving: MoveView) -> OperationView {
        OperationView {
            group: group.to_owned(),
            node: "b".to_owned(),
            phase,
            moving: Some(MoveView { from: "a".to_owned(), ..moving }),
            ..OperationView::default()
        }
    }

    #[test]
    fn a_move_shows_its_progress_its_wait_or_its_failure() {
        let progress = Some(MoveProgressView {
            pass: 1,
            done_bytes: 650_000_000,
            total_bytes: 1_300_000_000,
            bytes_per_second: 112_000_000,
        });
        let copying = MoveView { progress, ..MoveView::default() };
        let waiting_for = Some("an earlier move from a".to_owned());
        let waiting = MoveView { waiting_for, ..MoveView::default() };
        let mut failed = operation("shop/files", OperationPhase::Failed, MoveView::default());
        failed.error = Some(Fault::new(ErrorCode::NoSpace, "b is full").with("hint", "make room"));
        let moves = vec![
            operation("shop/db", OperationPhase::Filling, copying),
            operation("shop/cache", OperationPhase::Waiting, waiting),
            failed,
        ];
        assert_eq!(
            section(&[DeploymentRow { moves, ..DeploymentRow::default() }]),
            "
Moves:
shop/db from a to b: copying the data to b; 620 MiB of 1.2 GiB, 107 MiB/s, 6s left
shop/cache from a to b: waiting for an earlier move from a
shop/files from a to b: failed: b is full (make room)
"
        );
        assert_eq!(section(&[DeploymentRow::default()]), "");
    }
}
