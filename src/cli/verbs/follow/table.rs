//! The text of follows in `follow ls` and `status`.

use crate::output::{Table, notice, one_line, short_digest, short_image, short_time, state};
use crate::{Format, Globals};
use jaco_endpoints::view::FollowView;
use jaco_model::entity::Follow;

pub(super) fn list(globals: &Globals, follows: &[FollowView]) -> String {
    Table::of(follows)
        .column("DEPLOYMENT", |follow| &follow.deployment)
        .column("SOURCE", |follow| source(globals, follow))
        .optional("RUNNING", |follow| Some(version(globals, follow.running.as_ref()?)))
        .optional("HEAD", |follow| Some(version(globals, follow.head.as_ref()?)))
        .column("STATE", |follow| state(globals, &follow.state))
        .optional("CHECKED", |follow| Some(short_time(globals, follow.checked_at.as_ref()?)))
        .optional("REASON", |follow| Some(one_line(&follow.reason.as_ref()?.message)))
        .spare(&["CHECKED"])
        .fit(globals.width())
}

/// Says what to do about each follow that does not go on.
pub(super) fn print_advice(globals: &Globals, follows: &[FollowView]) {
    if globals.output != Format::Table {
        return;
    }
    for follow in follows {
        for line in advice(follow) {
            notice(globals, &format!("{}: {line}", follow.deployment));
        }
    }
}

/// Returns the section of `status`, which is empty without follows.
pub(crate) fn section(globals: &Globals, follows: &[FollowView]) -> String {
    let mut text = String::new();
    for follow in follows {
        text += &format!("{}: {}, {}", follow.deployment, source(globals, follow), follow.state);
        if let Some(running) = &follow.running {
            text += &format!(", runs {}", version(globals, running));
        }
        text.push('\n');
        let reason = follow.reason.iter().map(|reason| one_line(&reason.message));
        text.extend(reason.chain(advice(follow)).map(|line| format!("  {line}\n")));
    }
    if text.is_empty() { text } else { format!("\nFollows:\n{text}") }
}

fn advice(follow: &FollowView) -> Vec<String> {
    let Some(reason) = &follow.reason else { return Vec::new() };
    let lines = [reason.detail("hint"), reason.detail("next")].into_iter().flatten();
    lines.filter(|line| !reason.message.contains(line)).map(one_line).collect()
}

/// Writes a branch as Docker writes a build context: `URL#BRANCH:PATH`. A terminal gets only the
/// name of the repository.
fn source(globals: &Globals, follow: &FollowView) -> String {
    let Some(git) = &follow.git else { return short_image(globals, &follow.source) };
    let mut repository = follow.source.as_str();
    if globals.width().is_some() {
        repository = repository.rsplit(['/', ':']).next().unwrap_or(repository);
    }
    let separator = if git.path.is_empty() { "" } else { ":" };
    one_line(&format!("{repository}#{}{separator}{}", git.branch, git.path))
}

/// Shortens a commit or digest on a terminal.
fn version(globals: &Globals, id: &str) -> String {
    if globals.width().is_none() || id.starts_with("sha256:") {
        return short_digest(globals, id);
    }
    Follow::short_commit(id).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::{FollowState, GitFollowView};
    use jaco_model::{ErrorCode, Fault};

    #[test]
    fn the_status_has_the_reason_and_the_advice_without_control_characters() {
        let reason = Fault::new(ErrorCode::ParseFailed, "bad\x1b[2J\nkey").with("next", "push");
        let git = GitFollowView { branch: "main".into(), path: "a".into(), ..Default::default() };
        let follow = FollowView {
            deployment: "shop".into(),
            source: "git@example.com:ops".into(),
            git: Some(git),
            running: Some("0123456789".into()),
            state: FollowState::Failed,
            reason: Some(reason),
            ..FollowView::default()
        };
        assert_eq!(
            section(&Globals::plain(), &[follow]),
            "\nFollows:\nshop: git@example.com:ops#main:a, failed, runs 0123456789\n  \
             bad [2J key\n  push\n"
        );
        assert_eq!(section(&Globals::plain(), &[]), "");
    }
}
