//! Metrics that each scrape reads about standbys. Only a standby's node has its age, and only the
//! primary's node has the figures of `sync`.

use super::seconds;
use jaco_model::entity::GroupKey;
use jaco_model::spec::StandbySpec;
use jaco_queries::takeover_estimate;
use jaco_state::State;
use jaco_volumes::{StandbyStatus, SyncFigures};
use metrics::gauge;
use std::time::Duration;

pub(super) fn record(standbys: &[(GroupKey, StandbyStatus)]) {
    for (group, status) in standbys {
        let Some(age) = status.age else { continue };
        gauge!("jaco_standby_age_seconds", &labels(group)).set(seconds(age.0));
    }
}

/// Records whether each group with `sync` is in sync, also one that has no standby.
pub(super) fn record_sync(state: &State) {
    for (key, standby) in &state.standbys {
        let spec = state.group(key).and_then(|group| group.standby);
        if !spec.as_ref().is_some_and(StandbySpec::is_sync) {
            continue;
        }
        gauge!("jaco_standby_in_sync", &labels(key)).set(u8::from(state.is_in_sync(key)));
        if let Some(since) = standby.sync.since {
            gauge!("jaco_standby_sync_change_timestamp_seconds", &labels(key))
                .set(seconds(since.0));
        }
    }
}

pub(super) fn record_figures(state: &State, groups: &[(GroupKey, SyncFigures)]) {
    for (key, figures) in groups.iter().filter(|(key, _)| state.is_in_sync(key)) {
        if let Some(delay_us) = figures.commit_delay_us {
            gauge!("jaco_standby_commit_delay_seconds", &labels(key))
                .set(Duration::from_micros(delay_us));
        }
        if let Some(group) = state.group(key)
            && let Some(estimate) = takeover_estimate(state, &group, figures.wal_bytes)
        {
            gauge!("jaco_standby_takeover_seconds", &labels(key)).set(seconds(estimate.0));
        }
    }
}

fn labels(group: &GroupKey) -> [(&'static str, String); 2] {
    [("group", group.to_string()), ("deployment", group.deployment.to_string())]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::render_once;
    use crate::metrics::tests::samples;
    use jaco_fixtures::data::group_key;
    use jaco_model::Millis;

    #[test]
    fn a_standby_that_is_being_filled_has_no_age() {
        let whole = StandbyStatus { age: Some(Millis(1_500)), ..StandbyStatus::default() };
        let standbys = [
            (group_key("shop", "db", 0), whole),
            (group_key("shop", "files", 0), StandbyStatus::default()),
        ];
        let text = render_once(|| record(&standbys));
        let expected = [r#"{group="shop/db",deployment="shop"} 1.5"#];
        assert_eq!(samples(&text, "jaco_standby_age_seconds"), expected);
    }
}
