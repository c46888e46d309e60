//! The line that says whether a deployment would survive a host, for `status`, `doctor` and `plan`.

use jaco_endpoints::view::{DeploymentRow, StandbyView, SurvivalView};

pub(super) const TITLE: &str = "If a host is lost:";

/// Returns the section of `status`, or nothing if no deployment has a verdict.
pub(super) fn section(rows: &[DeploymentRow]) -> String {
    let lines = lines(rows);
    if lines.is_empty() { String::new() } else { format!("\n{TITLE}\n{}\n", lines.join("\n")) }
}

pub(super) fn lines(rows: &[DeploymentRow]) -> Vec<String> {
    let of_row = |row: &DeploymentRow| {
        let verdict = row.survival.as_ref()?;
        let loss = if verdict.survives { lost_time(row, verdict) } else { String::new() };
        Some(format!("{}: {}{loss}{}", row.name, verdict.summary, hint(verdict)))
    };
    rows.iter().filter_map(of_row).collect()
}

/// Returns the line of `plan --without-node`.
pub(crate) fn planned(verdict: &SurvivalView) -> String {
    let sign = if verdict.survives { "" } else { "! " };
    format!("{sign}{}{}\n", verdict.summary, hint(verdict))
}

fn hint(verdict: &SurvivalView) -> String {
    verdict.hint.as_ref().map(|hint| format!(" ({hint})")).unwrap_or_default()
}

/// A loss costs the writes that the oldest standby lacks. It may come at the worst moment, so the
/// highest age of the last hour counts.
fn lost_time(row: &DeploymentRow, verdict: &SurvivalView) -> String {
    let lagging = row.standbys.iter().filter(|standby| can_lose_writes(standby));
    let ages: Option<Vec<u64>> = lagging.map(worst_age_ms).collect();
    let Some(ages) = ages else { return ", with data of unknown age".to_owned() };
    let seconds = ages.into_iter().max().map(|age| age.div_ceil(1_000).max(1));
    let keeps_commits = !row.standbys.is_empty()
        && row.standbys.iter().all(StandbyView::is_in_sync)
        && !verdict.risks_commits;
    match seconds {
        Some(seconds) if keeps_commits => {
            format!(", loses no commit, but about {seconds}s of other files")
        }
        Some(seconds) => format!(", loses about {seconds}s"),
        None if keeps_commits => ", loses no commit".to_owned(),
        None => String::new(),
    }
}

fn worst_age_ms(standby: &StandbyView) -> Option<u64> {
    Some(standby.age_ms?.max(standby.worst_age_ms.unwrap_or(0)))
}

fn can_lose_writes(standby: &StandbyView) -> bool {
    standby.sync.as_ref().is_none_or(|sync| !sync.in_sync || sync.has_other_files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::SyncView;

    fn row(survives: bool, ages: &[Option<u64>]) -> DeploymentRow {
        let hint = if survives { None } else { Some("remedy".to_owned()) };
        let verdict = SurvivalView { survives, summary: "S".into(), hint, ..Default::default() };
        let standbys = ages.iter().map(|age| StandbyView { age_ms: *age, ..Default::default() });
        DeploymentRow {
            name: "shop".into(),
            survival: Some(verdict),
            standbys: standbys.collect(),
            ..Default::default()
        }
    }

    #[test]
    fn the_oldest_standby_is_the_loss_and_an_unknown_age_is_not_hidden() {
        let rows = [
            row(true, &[Some(300), Some(1_200)]),
            row(true, &[Some(300), None]),
            row(true, &[]),
            row(false, &[Some(300)]),
        ];
        let expected = [
            "shop: S, loses about 2s",
            "shop: S, with data of unknown age",
            "shop: S",
            "shop: S (remedy)",
        ];
        assert_eq!(lines(&rows), expected);
        assert_eq!(section(&[DeploymentRow::default()]), "");
    }

    #[test]
    fn the_worst_age_of_the_last_hour_counts() {
        let mut shop = row(true, &[Some(1_000)]);
        shop.standbys[0].worst_age_ms = Some(108_000);
        assert_eq!(lines(&[shop]), ["shop: S, loses about 108s"]);
    }

    #[test]
    fn a_server_that_does_not_flush_gets_no_promise() {
        let mut shop = row(true, &[Some(1_000)]);
        shop.standbys[0].sync = Some(SyncView { in_sync: true, ..SyncView::default() });
        let verdict = SurvivalView { risks_commits: true, ..SurvivalView::default() };
        assert_eq!(lost_time(&shop, &verdict), "");
    }

    #[test]
    fn no_commit_is_lost_only_if_each_standby_is_in_sync() {
        let in_sync = SyncView { in_sync: true, ..SyncView::default() };
        let with_files = SyncView { has_other_files: true, ..in_sync.clone() };
        let mut shop = row(true, &[Some(9_000), Some(2_000)]);
        shop.standbys[0].sync = Some(in_sync.clone());
        for (second, expected) in [
            (None, ", loses about 2s"),
            (Some(SyncView::default()), ", loses about 2s"),
            (Some(with_files), ", loses no commit, but about 2s of other files"),
            (Some(in_sync), ", loses no commit"),
        ] {
            shop.standbys[1].sync = second;
            assert_eq!(lost_time(&shop, &SurvivalView::default()), expected);
        }
    }
}
