//! The times at which the last runs of a container began, which divide its log.
//!
//! The engine keeps only the latest start, and takes that time after the first lines were written.

use crate::engine::Engine;
use crate::files::Files;
use crate::inspect::parse_rfc3339_ms;
use crate::observe::logs::LogQuery;
use jaco_model::WallMs;

/// The file with the times of a container's last two restarts, newest last.
pub(crate) fn restarts_file(container: &str) -> String {
    format!("{container}.restarts")
}

/// Notes that a container was started again at `at`.
pub(crate) async fn note_restart(files: &Files, container: &str, at: u64) {
    let before = restarts(files, container).await.pop().unwrap_or(0);
    // Without the note, the previous run only seems longer.
    let _ = files.write(&restarts_file(container), &format!("{before} {at}")).await;
}

async fn restarts(files: &Files, container: &str) -> Vec<u64> {
    let text = files.read(&restarts_file(container)).await.unwrap_or_default();
    text.split(' ').filter_map(|time| time.parse().ok()).collect()
}

impl Engine {
    /// Returns true if the container runs, and the time of its latest start, if it had one.
    pub(crate) async fn latest_run(&self, container: &str) -> Option<(bool, u64)> {
        let state = self.inspect_container(container).await.ok()?.state?;
        Some((state.running?, parse_rfc3339_ms(&state.started_at?)?))
    }

    /// Narrows `query` to the last run of a container that has ended.
    pub(crate) async fn ended_run(
        &self,
        container: &str,
        files: &Files,
        query: LogQuery,
    ) -> LogQuery {
        let running = self.latest_run(container).await.filter(|(is_running, _)| *is_running);
        narrow(query, &restarts(files, container).await, running.map(|(_, start)| start))
    }
}

fn narrow(query: LogQuery, restarts: &[u64], running_since: Option<u64>) -> LogQuery {
    let (since, until) = match (restarts, running_since) {
        ([before, latest], Some(_)) => (Some(*before), Some(*latest)),
        ([_, latest], None) => (Some(*latest), None),
        (_, running_since) => (None, running_since),
    };
    let until = query.until.into_iter().chain(until.map(WallMs)).min();
    LogQuery { since: query.since.max(since.map(WallMs)), until, ..query }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ended_run_is_the_latest_unless_that_still_runs() {
        let span = |query: &LogQuery, restarts: &[u64], running_since| {
            let LogQuery { since, until, .. } = narrow(query.clone(), restarts, running_since);
            (since.map(|at| at.0), until.map(|at| at.0))
        };
        let all = LogQuery::default();
        assert_eq!(span(&all, &[10, 20], Some(21)), (Some(10), Some(20)));
        assert_eq!(span(&all, &[10, 20], None), (Some(20), None));
        assert_eq!(span(&all, &[], Some(21)), (None, Some(21)));
        assert_eq!(span(&all, &[], None), (None, None));
        let part = LogQuery { since: Some(WallMs(12)), until: Some(WallMs(30)), ..all };
        assert_eq!(span(&part, &[10, 20], Some(21)), (Some(12), Some(20)));
    }
}
