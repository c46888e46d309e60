//! The section of `jaco status` about standbys, and their age and promotions in other output.

use jaco_endpoints::view::{
    DeploymentRow, FailoverMode, PlannedPromotion, StandbyState, StandbyView, SyncView,
};
use jaco_model::Millis;

/// The WAL is ahead of the other files between any two scans, by less than this.
const USUAL_LEAD_MS: u64 = 15_000;

/// Returns the section with its title, or nothing if no service asks for a standby.
pub(crate) fn section(rows: &[DeploymentRow]) -> String {
    let lines = String::from_iter(rows.iter().flat_map(|row| &row.standbys).map(line));
    if lines.is_empty() { lines } else { format!("\nStandbys:\n{lines}") }
}

/// Formats an age as in `3s ago`. It is rounded up, so that no standby looks younger than it is.
pub(crate) fn ago(age_ms: u64) -> String {
    format!("{} ago", Millis::secs(age_ms.div_ceil(1000).max(1)))
}

/// Formats a promotion of `jaco plan --without-node`.
pub(crate) fn promotion_line(promotion: &PlannedPromotion) -> String {
    let PlannedPromotion { group, node, command, .. } = promotion;
    if let Some(rejection) = &promotion.rejection {
        return format!("! {group} could not start on {node}, which has its standby: {rejection}");
    }
    if let Some(seconds) = promotion.after_seconds {
        return format!("> {group} is promoted on {node} after {}", Millis::secs(seconds));
    }
    let line = format!("! {group} waits until you promote it on {node} with `{command}`");
    match &promotion.auto_off {
        Some(reason) => format!("{line}; auto is off: {reason}"),
        None => line,
    }
}

fn line(standby: &StandbyView) -> String {
    let mut clauses = vec![summary(standby)];
    clauses.extend(standby.reason.clone());
    clauses.extend(standby.sync.as_ref().and_then(out_of_sync));
    clauses.extend(standby.held_back.clone());
    if let Some(reason) = &standby.log_off {
        clauses.push(format!("the WAL is not copied: {reason}"));
    }
    if let Some(reason) = &standby.auto_off {
        let lead = if standby.is_in_sync() { "it would not take over" } else { "auto is off" };
        clauses.push(format!("{lead}: {reason}"));
    }
    if !standby.written_files.is_empty() {
        clauses.push(format!("it lacks what was written to {}", standby.written_files.join(", ")));
    }
    format!("{}: {}\n", standby.group, clauses.join("; "))
}

fn summary(standby: &StandbyView) -> String {
    let Some(node) = &standby.node else { return "no standby".to_owned() };
    let mut words = vec![format!("standby on {node}")];
    if standby.state != StandbyState::Current {
        words.push(standby.state.to_string());
    }
    words.extend(standby.filled_percent.map(|percent| format!("{percent} %")));
    if standby.is_whole() {
        match &standby.sync {
            Some(sync) if sync.in_sync => words.extend(in_sync(standby, sync)),
            None if standby.auto_off.is_none() => {
                words.extend([age(standby), standby.failover.to_string()]);
            }
            Some(_) | None => words.push(age(standby)),
        }
    }
    words.join(", ")
}

fn in_sync(standby: &StandbyView, sync: &SyncView) -> Vec<String> {
    let mut words = vec!["in sync".to_owned()];
    if let Some(delay_us) = sync.commit_delay_us {
        let tenths = delay_us.div_ceil(100);
        words.push(format!("+{}.{} ms a commit", tenths / 10, tenths % 10));
    }
    if let Some(takeover_ms) = sync.takeover_ms
        && standby.auto_off.is_none()
    {
        words.push(format!("takes over in about {}", Millis::secs(takeover_ms.div_ceil(1000))));
    }
    if sync.has_other_files {
        words.push(match standby.age_ms {
            Some(age_ms) => format!("other files as of {}", ago(age_ms)),
            None => "other files of unknown age".to_owned(),
        });
    }
    words
}

fn out_of_sync(sync: &SyncView) -> Option<String> {
    if sync.in_sync {
        return None;
    }
    let mut clause = "not in sync".to_owned();
    clause.extend(sync.since.as_ref().map(|since| format!(" since {since}")));
    clause.extend(sync.reason.as_ref().map(|reason| format!(": {reason}")));
    clause.extend(sync.remedy.as_ref().map(|remedy| format!(" ({remedy})")));
    match sync.acts_as {
        Some(FailoverMode::Auto) => clause += "; acts as auto until it is first in sync",
        Some(FailoverMode::Manual) => clause += "; acts as manual meanwhile",
        Some(_) | None => {}
    }
    Some(clause)
}

fn age(standby: &StandbyView) -> String {
    let Some(age_ms) = standby.age_ms else { return "age unknown".to_owned() };
    if let Some(log_age_ms) = standby.log_age_ms
        && age_ms.saturating_sub(log_age_ms) > USUAL_LEAD_MS
    {
        return format!("files as of {}, database as of {}", ago(age_ms), ago(log_age_ms));
    }
    let suffix = if standby.follows_log { " (WAL)" } else { "" };
    format!("as of {}{suffix}", ago(age_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn standby(service: &str, state: StandbyState) -> StandbyView {
        StandbyView {
            group: format!("shop/{service}"),
            state,
            node: Some("b".to_owned()),
            failover: FailoverMode::Auto,
            ..StandbyView::default()
        }
    }

    #[test]
    fn a_planned_promotion_says_who_starts_it() {
        let mut promotion = PlannedPromotion {
            group: "shop/db".to_owned(),
            node: "b".to_owned(),
            command: "jaco promote shop/db".to_owned(),
            auto_off: Some("it is stale".to_owned()),
            ..PlannedPromotion::default()
        };
        assert_eq!(
            promotion_line(&promotion),
            "! shop/db waits until you promote it on b with `jaco promote shop/db`; auto is off: it \
             is stale"
        );
        promotion.after_seconds = Some(120);
        assert_eq!(promotion_line(&promotion), "> shop/db is promoted on b after 2m");
        promotion.rejection = Some("insufficient_memory".to_owned());
        assert!(promotion_line(&promotion).starts_with("! shop/db could not start on b"));
    }

    #[test]
    fn files_that_are_far_behind_the_wal_have_their_own_time_and_a_cause() {
        let behind = |age_ms| StandbyView {
            age_ms: Some(age_ms),
            log_age_ms: Some(900),
            follows_log: true,
            held_back: Some("a file keeps changing".to_owned()),
            ..standby("db", StandbyState::Current)
        };
        assert_eq!(age(&behind(5_000)), "as of 5s ago (WAL)");
        assert_eq!(
            line(&behind(40_000)),
            "shop/db: standby on b, files as of 40s ago, database as of 1s ago, auto; a file keeps \
             changing\n"
        );
    }

    #[test]
    fn a_standby_shows_its_age_its_progress_or_what_it_lacks() {
        let standbys = vec![
            StandbyView {
                age_ms: Some(400),
                follows_log: true,
                ..standby("db", StandbyState::Current)
            },
            StandbyView { filled_percent: Some(40), ..standby("files", StandbyState::Filling) },
            StandbyView {
                node: None,
                reason: Some("no other node fits".to_owned()),
                ..standby("mail", StandbyState::Absent)
            },
            StandbyView {
                log_off: Some("wal_level is minimal".to_owned()),
                auto_off: Some("it is stale".to_owned()),
                written_files: vec!["./app.conf".to_owned()],
                ..standby("old", StandbyState::Stale)
            },
        ];
        assert_eq!(
            section(&[DeploymentRow { standbys, ..DeploymentRow::default() }]),
            "
Standbys:
shop/db: standby on b, as of 1s ago (WAL), auto
shop/files: standby on b, filling, 40 %
shop/mail: no standby; no other node fits
shop/old: standby on b, stale, age unknown; the WAL is not copied: wal_level is minimal; auto is \
off: it is stale; it lacks what was written to ./app.conf
"
        );
        assert_eq!(section(&[DeploymentRow::default()]), "");
    }

    fn with_sync(sync: SyncView) -> StandbyView {
        StandbyView {
            failover: FailoverMode::Sync,
            age_ms: Some(2_500),
            sync: Some(sync),
            ..standby("db", StandbyState::Current)
        }
    }

    #[test]
    fn in_sync_it_shows_the_price_and_only_the_age_of_other_files() {
        let sync = SyncView {
            in_sync: true,
            commit_delay_us: Some(790),
            takeover_ms: Some(12_000),
            ..SyncView::default()
        };
        assert_eq!(
            line(&with_sync(sync.clone())),
            "shop/db: standby on b, in sync, +0.8 ms a commit, takes over in about 12s\n"
        );
        let mut project = with_sync(SyncView { has_other_files: true, ..sync });
        project.auto_off = Some("it is stale".to_owned());
        assert_eq!(
            line(&project),
            "shop/db: standby on b, in sync, +0.8 ms a commit, other files as of 3s ago; it would \
             not take over: it is stale\n"
        );
    }

    #[test]
    fn out_of_sync_it_shows_the_reason_the_remedy_and_the_failover() {
        let sync = SyncView {
            since: Some("14:05:10".to_owned()),
            reason: Some("it is slow".to_owned()),
            remedy: Some("check the link".to_owned()),
            acts_as: Some(FailoverMode::Manual),
            ..SyncView::default()
        };
        assert_eq!(
            line(&with_sync(sync)),
            "shop/db: standby on b, as of 3s ago; not in sync since 14:05:10: it is slow (check \
             the link); acts as manual meanwhile\n"
        );
    }
}
