//! Names the deployments that do not run as they should, and their diverged copies.
//!
//! It leaves out those that the list of problems explains.

use jaco_endpoints::view::{
    DeploymentRow, DeploymentState, Problem, ProblemCode, ProblemRow, StatusView,
};

/// Returns a line for each such deployment or copy.
pub(super) fn warnings(status: &StatusView) -> Vec<String> {
    let listed = &status.problems;
    let rows = status.deployments.iter().filter(|row| !is_explained(row, listed));
    let copies =
        status.diverged_copies.iter().filter(|copy| !listed.contains(&ProblemRow::from(*copy)));
    rows.filter_map(warning).chain(copies.map(diverged_warning)).collect()
}

/// The list has no moves.
fn is_explained(row: &DeploymentRow, listed: &[ProblemRow]) -> bool {
    let mut own = listed.iter().filter(|problem| problem.deployment.as_ref() == Some(&row.name));
    row.moves.is_empty()
        && own.any(|problem| {
            matches!(problem.kind, ProblemCode::ServiceDown | ProblemCode::ServiceDegraded)
                || row.code.as_deref() == Some(problem.kind.as_str())
        })
}

fn diverged_warning(problem: &Problem) -> String {
    let remedy = problem.hint.as_ref().unwrap_or(&problem.command);
    format!("warning: {} has a diverged copy: {} ({remedy})", problem.subject, problem.summary)
}

fn warning(row: &DeploymentRow) -> Option<String> {
    let needs_attention = matches!(
        row.status,
        DeploymentState::Pending | DeploymentState::Degraded | DeploymentState::Paused
    );
    let name = &row.name;
    let state = row.status.as_str();
    if needs_attention {
        let open = row.moves.iter().find(|operation| !operation.ended);
        let cause = open.map(|open| format!(", while {} moves to {}", open.group, open.node));
        let cause = cause.unwrap_or_default();
        return Some(format!("warning: {name} is {state}{cause}; see `jaco why {name}`"));
    }
    let group = &row.moves.iter().find(|operation| operation.error.is_some())?.group;
    Some(format!("warning: the move of {group} has failed; see `jaco why {name}`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::OperationView;
    use jaco_model::view::ProblemKind;
    use jaco_model::{ErrorCode, Fault};

    fn warning_for(status: DeploymentState) -> Option<String> {
        warning(&DeploymentRow { name: "notes".to_owned(), status, ..DeploymentRow::default() })
    }

    #[test]
    fn only_a_deployment_that_needs_attention_is_named() {
        let expected = "warning: notes is degraded; see `jaco why notes`";
        assert_eq!(warning_for(DeploymentState::Degraded).as_deref(), Some(expected));
        assert!(warning_for(DeploymentState::Paused).is_some());
        assert_eq!(warning_for(DeploymentState::Active), None);
        assert_eq!(warning_for(DeploymentState::Stopped), None);
    }

    #[test]
    fn a_diverged_copy_is_named_with_its_remedy() {
        let problem = Problem {
            kind: ProblemKind::DataDiverged,
            subject: "shop/db".to_owned(),
            deployment: None,
            summary: "copy 0 is on b".to_owned(),
            hint: Some("bring b back".to_owned()),
            command: "jaco why shop".to_owned(),
        };
        let expected = "warning: shop/db has a diverged copy: copy 0 is on b (bring b back)";
        assert_eq!(diverged_warning(&problem), expected);
    }

    #[test]
    fn a_move_is_named_if_it_has_failed_or_may_explain_the_state() {
        let warning_with = |status, operation: &OperationView| {
            let moves = vec![operation.clone()];
            warning(&DeploymentRow { name: "shop".into(), status, moves, ..Default::default() })
        };
        let open =
            OperationView { group: "shop/db".into(), node: "b".into(), ..Default::default() };
        assert_eq!(warning_with(DeploymentState::Active, &open), None);
        assert_eq!(
            warning_with(DeploymentState::Pending, &open).unwrap(),
            "warning: shop is pending, while shop/db moves to b; see `jaco why shop`"
        );
        let error = Some(Fault::new(ErrorCode::NoSpace, "b is full"));
        let failed = OperationView { ended: true, error, ..open };
        assert_eq!(
            warning_with(DeploymentState::Active, &failed).unwrap(),
            "warning: the move of shop/db has failed; see `jaco why shop`"
        );
    }
}
