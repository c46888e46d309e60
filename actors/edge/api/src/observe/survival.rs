//! Keeps this node's latest verdicts on the survival of the deployments, and adds them to responses.
//!
//! A small cluster gets the verdicts of its present state. A large one gets recent ones, so that
//! surveys take a bounded share of a core and delay no request for long.

use crate::server::cluster_handle::Cluster;
use crate::server::compute::{compute_cancellable, dry_run};
use jaco_api_core::survival::{self, Stakes, Survey, is_small};
use jaco_endpoints::view::{DeploymentRow, SurvivalView, Warning};
use jaco_kit::{Stopwatch, task};
use jaco_model::NodeName;
use jaco_model::access::Rights;
use jaco_model::command::Command;
use jaco_state::State;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tokio::time::timeout;

/// In a large cluster, a survey is followed by a rest of this many times its duration.
const REST_FACTOR: u32 = 50;
/// The longest wait of a request for the survey of a large cluster.
const WAIT_MAX: Duration = Duration::from_millis(200);
/// After its rest, a survey stands in for the one in progress for this long.
const STAND_IN_MAX: Duration = Duration::from_mins(1);
/// The longest delay of a command for its warnings. The alert follows in any case.
const WARNINGS_WAIT_MAX: Duration = Duration::from_secs(3);

/// The one cache of a daemon, which the API, the metrics and the alerts share.
#[derive(Default)]
pub struct Surveys {
    latest: Mutex<Option<Latest>>,
    /// Held during a survey.
    turn: Mutex<()>,
}

struct Latest {
    state: Weak<State>,
    survey: Arc<Survey>,
    age: Stopwatch,
    rest: Duration,
}

impl Surveys {
    /// Returns the verdicts without blocking this thread. They are empty if none are recent.
    pub async fn recent(self: Arc<Self>, state: Arc<State>) -> Arc<Survey> {
        if let Some(known) = self.known(&state, Duration::ZERO) {
            return known;
        }
        let surveys = self.clone();
        let surveyed = state.clone();
        let work = task::blocking(move || surveys.compute(&surveyed));
        if is_small(&state) {
            return work.await;
        }
        let is_idle = self.turn.try_lock().is_ok();
        if is_idle && let Ok(survey) = timeout(WAIT_MAX, work).await {
            return survey;
        }
        self.known(&state, STAND_IN_MAX).unwrap_or_default()
    }

    /// Like [`Surveys::recent`], but blocks until it has the verdicts.
    pub fn compute(&self, state: &Arc<State>) -> Arc<Survey> {
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = self.known(state, Duration::ZERO) {
            return known;
        }
        let stopwatch = Stopwatch::start();
        // A bug in a dry run must not cost the status or the metrics.
        let survey = Arc::new(task::catch(|| survival::survey(state)).unwrap_or_default());
        let latest = Latest {
            state: Arc::downgrade(state),
            survey: survey.clone(),
            age: Stopwatch::start(),
            rest: stopwatch.elapsed() * REST_FACTOR,
        };
        *self.latest.lock().unwrap_or_else(PoisonError::into_inner) = Some(latest);
        survey
    }

    fn known(&self, state: &Arc<State>, extension: Duration) -> Option<Arc<Survey>> {
        if state.nodes.len() < 2 {
            return Some(Arc::default());
        }
        let guard = self.latest.lock().unwrap_or_else(PoisonError::into_inner);
        let latest = guard.as_ref()?;
        let is_exact = latest.state.ptr_eq(&Arc::downgrade(state));
        let is_recent = !is_small(state) && latest.age.elapsed() < latest.rest + extension;
        if is_exact || is_recent { Some(latest.survey.clone()) } else { None }
    }
}

impl fmt::Debug for Surveys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Surveys").finish_non_exhaustive()
    }
}

/// Adds the verdicts to the rows. A node without a leader has an outdated state, and adds none.
///
/// `unfiltered` must be of the same moment as the rows, or a verdict could contradict its row.
pub(crate) async fn complete_rows<'a>(
    cluster: &Cluster,
    unfiltered: Arc<State>,
    rows: impl Iterator<Item = &'a mut DeploymentRow>,
) {
    if cluster.missing_leader().is_some() {
        return;
    }
    let survey = cluster.surveys.clone().recent(unfiltered).await;
    for row in rows {
        row.survival = survey.get(row.name.as_str()).cloned();
    }
}

/// Returns the verdict for the loss of the `absent` nodes after an apply.
pub(crate) async fn planned(
    cluster: &Cluster,
    command: &Command,
    absent: BTreeSet<NodeName>,
) -> Option<SurvivalView> {
    let Command::Apply(apply) = command else { return None };
    if absent.is_empty() {
        return None;
    }
    let name = apply.spec.name.clone();
    let before = cluster.states.unfiltered();
    let after = cluster.computed_preview(command).await?;
    dry_run(move |cancellation| survival::planned(&before, &after, &name, &absent, &cancellation))
        .await
        .ok()?
}

impl Cluster {
    /// Returns a warning for each promise that `command` would end, as far as `rights` may read it.
    pub(crate) async fn ended_promises(&self, command: &Command, rights: &Rights) -> Vec<Warning> {
        let before = self.states.unfiltered();
        let Some(stakes) = Stakes::of(&before, command) else { return Vec::new() };
        let Some(after) = self.computed_preview(command).await else { return Vec::new() };
        let work = compute_cancellable(move |cancellation| {
            stakes.warnings(&before, &after, &cancellation)
        });
        let Ok(Ok(mut ended)) = timeout(WARNINGS_WAIT_MAX, work).await else { return Vec::new() };
        ended.retain(|(name, _)| rights.reads(name));
        ended.into_iter().map(|(_, warning)| warning).collect()
    }
}
