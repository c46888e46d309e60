//! Turns the daemon's list of problems into checks, one for each.
//!
//! Scripts rely on the names of the checks and on the exit code. So a problem takes the name and the
//! grade of the check that covers it, and any other problem is a warning.

use crate::output::check::{Check, Grade};
use jaco_endpoints::view::{ProblemCode, ProblemRow};

/// The problems that no check shows yet.
pub(super) struct Problems(pub(super) Vec<ProblemRow>);

impl Problems {
    pub(super) fn has(&self, kind: &ProblemCode) -> bool {
        self.0.iter().any(|problem| problem.kind == *kind)
    }

    /// Puts the problem of this kind and subject in the place of a check's own finding. That finding
    /// stays if the list lacks it, as for a drained node.
    pub(super) fn show_in(
        &mut self,
        check: Check,
        kind: &ProblemCode,
        subject: Option<&str>,
    ) -> Check {
        let position = self.0.iter().position(|problem| {
            problem.kind == *kind && subject.is_none_or(|subject| problem.subject == subject)
        });
        let Some(position) = position else { return check };
        let problem = self.0.remove(position);
        let result = if check.has_failed() { Grade::Fail } else { Grade::Warn };
        let hint = Some(problem.remedy().to_owned());
        Check { result, message: problem.summary, hint, ..check }
    }

    pub(super) fn into_warnings(self) -> Vec<Check> {
        self.0.iter().map(warning).collect()
    }
}

fn warning(problem: &ProblemRow) -> Check {
    let named = |id: &str| Check::warn(id, &problem.summary, problem.remedy());
    match &problem.kind {
        ProblemCode::NodeLost | ProblemCode::EngineDown | ProblemCode::DiskFull => {
            named("engine").on_host(&problem.subject)
        }
        ProblemCode::NodeUnfit | ProblemCode::ClockSkew => named("host").on_host(&problem.subject),
        ProblemCode::CertificateMissing | ProblemCode::CertificateExpiring => named("certificates"),
        ProblemCode::BackupFailed
        | ProblemCode::BackupOverdue
        | ProblemCode::BackupShrank
        | ProblemCode::BackupMaintenanceFailed => named("backups"),
        kind => named(kind.as_str()),
    }
}
