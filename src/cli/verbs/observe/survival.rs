//! The line that says whether a deployment would survive a host, for `status`, `doctor` and `plan`.

use jaco_endpoints::view::{DeploymentRow, SurvivalView};

pub(super) const TITLE: &str = "If a host is lost:";

/// Returns the section of `status`, or nothing if no deployment has a verdict.
pub(super) fn section(rows: &[DeploymentRow]) -> String {
    let lines = lines(rows);
    if lines.is_empty() { String::new() } else { format!("\n{TITLE}\n{}\n", lines.join("\n")) }
}

pub(super) fn lines(rows: &[DeploymentRow]) -> Vec<String> {
    let of_row = |row: &DeploymentRow| {
        let verdict = row.survival.as_ref()?;
        let loss = if verdict.survives { lost_time(row) } else { String::new() };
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

/// A loss costs the writes that the oldest standby lacks.
fn lost_time(row: &DeploymentRow) -> String {
    let ages: Option<Vec<u64>> = row.standbys.iter().map(|standby| standby.age_ms).collect();
    let Some(ages) = ages else { return ", with data of unknown age".to_owned() };
    match ages.into_iter().max() {
        Some(age) => format!(", loses about {}s", age.div_ceil(1_000).max(1)),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::StandbyView;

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
}
