//! The lines about local backups in `status`, `history`, `plan` and `apply`.

use super::one_line;
use jaco_endpoints::view::{
    DeployBackupState, DeployBackupView, DeploymentRow, LocalBackupsView, OmissionView,
    RevisionView,
};
use jaco_model::prose::list;

/// Returns the section of `status`, or nothing if no deployment has data.
pub(crate) fn section(rows: &[DeploymentRow]) -> String {
    let line = |row: &DeploymentRow| {
        Some(format!("{}: {}\n", row.name, status(row.local_backups.as_ref()?)))
    };
    let lines = String::from_iter(rows.iter().filter_map(line));
    if lines.is_empty() { lines } else { format!("\nLocal backups:\n{lines}") }
}

fn status(view: &LocalBackupsView) -> String {
    let risk = "on the same host as the data, so no protection against its loss";
    let lead = match &view.last_backup {
        Some(time) => format!("the last is of {time}, {risk}"),
        None if view.enabled => format!("none yet; they stay {risk}"),
        None => "none".to_owned(),
    };
    with_omissions(lead, &view.left_out)
}

/// Returns the section of `history`, or nothing if no revision has brought new code to data.
pub(crate) fn history(revisions: &[RevisionView]) -> String {
    let line = |revision: &RevisionView| {
        let backup = revision.backup.as_ref()?;
        let text = with_omissions(outcome(backup), &backup.left_out);
        Some(format!("revision {}: {text}\n", revision.revision))
    };
    let mut section = String::from_iter(revisions.iter().filter_map(line));
    if !section.is_empty() {
        section = format!("\nBackups before new code:\n{section}");
    }
    let undos = revisions.iter().filter_map(|own| Some((own.revision, own.undo.as_ref()?)));
    if let Some((number, command)) = undos.max() {
        section += &format!("\nTo undo revision {number}, with its data:\n  {command}\n");
    }
    section
}

fn outcome(backup: &DeployBackupView) -> String {
    let time = backup.time.as_deref().unwrap_or_default();
    match &backup.state {
        DeployBackupState::Stored => format!("of {time}"),
        DeployBackupState::Expired => format!("expired; it was of {time}"),
        DeployBackupState::Skipped => "none, because the apply had --no-backup".to_owned(),
        DeployBackupState::Missing => format!("missing, because {}", reason(backup)),
        DeployBackupState::Pending | DeployBackupState::Other(_) => backup.state.to_string(),
    }
}

/// Returns the lines with which an apply begins, and which its plan has.
pub(crate) fn announcement(
    backup: Option<&DeployBackupView>,
    left_out: &[OmissionView],
) -> Vec<String> {
    let notice = |omission| format!("notice: local backups leave out {}", describe(omission));
    let mut lines = Vec::from_iter(left_out.iter().map(notice));
    let state = backup.map(|backup| &backup.state);
    if matches!(state, Some(DeployBackupState::Pending | DeployBackupState::Stored)) {
        lines.push("The data is backed up before the new code starts".to_owned());
    }
    lines
}

/// Returns the lines with which an apply ends. The manifest's own omissions were announced when they
/// were new.
pub(crate) fn gaps(backup: &DeployBackupView) -> Vec<String> {
    if backup.state == DeployBackupState::Missing {
        return vec![format!(
            "notice: no backup precedes the new code, because {}",
            reason(backup)
        )];
    }
    let found = backup.left_out.iter().filter(|omission| omission.found_by_host);
    let line = |omission| format!("notice: the backup before it lacks {}", describe(omission));
    found.map(line).collect()
}

fn reason(backup: &DeployBackupView) -> String {
    one_line(backup.reason.as_deref().unwrap_or_default())
}

fn with_omissions(mut text: String, omissions: &[OmissionView]) -> String {
    for omission in omissions {
        text += &format!("; without {}", describe(omission));
    }
    text
}

fn describe(omission: &OmissionView) -> String {
    format!("the data of {}, because {}", list(&omission.services), one_line(&omission.reason))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_status_never_passes_for_protection_and_names_what_is_left_out() {
        let mut view = LocalBackupsView::default();
        view.left_out.push(OmissionView {
            services: vec!["db".to_owned()],
            reason: "it is so".to_owned(),
            found_by_host: false,
        });
        assert_eq!(status(&view), "none; without the data of db, because it is so");
        view.enabled = true;
        for (last_backup, lead) in [(None, "none yet; "), (Some("noon"), "the last is of noon, ")] {
            view.last_backup = last_backup.map(str::to_owned);
            let line = status(&view);
            assert!(line.starts_with(lead) && line.contains("no protection against"), "{line}");
        }
    }

    #[test]
    fn the_end_of_an_apply_names_only_what_the_manifest_does_not_explain() {
        let omission = |service: &str, found_by_host| OmissionView {
            services: vec![service.to_owned()],
            reason: "it is so".to_owned(),
            found_by_host,
        };
        let backup = DeployBackupView {
            state: DeployBackupState::Stored,
            left_out: vec![omission("db", false), omission("web", true)],
            ..DeployBackupView::default()
        };
        let line = "notice: the backup before it lacks the data of web, because it is so";
        assert_eq!(gaps(&backup), [line]);
    }
}
