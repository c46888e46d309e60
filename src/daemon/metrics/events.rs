//! Metrics of the events on the main thread: those of raft, the scheduler and the state machine.

use super::{renewals, seconds};
use jaco_firewall_core::Report;
use jaco_kit::Stopwatch;
use jaco_kit_core::OpId;
use jaco_model::WallMs;
use jaco_model::entity::{AuditType, Run, Trigger};
use jaco_model::event::Event;
use jaco_raft_core::{Effect, Input, Rejection, Role};
use jaco_scheduler::Scheduler;
use jaco_state::State;
use jaco_wiring::{Delivery, Io, Step};
use metrics::{counter, gauge, histogram};
use std::collections::VecDeque;
use std::time::Duration;

/// Starts series at zero, because Prometheus would otherwise miss their first increase.
pub(super) fn register() {
    _ = histogram!("jaco_raft_commit_latency_seconds");
    _ = histogram!("jaco_scheduler_reconcile_lag_seconds");
    _ = histogram!("jaco_apply_duration_seconds");
    _ = histogram!("jaco_token_revocation_propagation_seconds");
    _ = histogram!("jaco_runtime_pull_seconds");
    _ = counter!("jaco_runtime_container_starts_total");
    _ = counter!("jaco_raft_leader_changes_total");
    _ = counter!("jaco_state_hash_mismatch_total");
    _ = counter!("jaco_firewall_repairs_total");
    for result in ["committed", "rejected", "unknown"] {
        _ = counter!("jaco_raft_proposals_total", "result" => result);
    }
    for result in ["succeeded", "failed", "unknown", "skipped", "missed"] {
        _ = counter!("jaco_job_runs_total", "result" => result);
    }
    for reason in ["auth", "not_found", "network", "rate_limited", "no_platform", "disk_full"] {
        _ = counter!("jaco_runtime_pull_failures_total", "reason" => reason);
    }
    for kind in AuditType::NAMES {
        _ = counter!("jaco_audit_events_total", "type" => *kind);
    }
    for reason in ["missing", "malformed", "unknown", "revoked", "expired"] {
        _ = counter!("jaco_auth_failures_total", "reason" => reason);
    }
    for result in ["sent", "failed"] {
        _ = counter!("jaco_alert_deliveries_total", "result" => result);
    }
}

/// Tracks the inputs and effects of raft, which answers each proposal exactly once.
#[derive(Default)]
pub(crate) struct RaftMeter {
    /// The open proposals, oldest first. They commit in this order.
    proposals: VecDeque<(OpId, Stopwatch)>,
    /// The latest term that had a leader.
    led_term: Option<u64>,
}

impl RaftMeter {
    pub(crate) fn record_step(&mut self, step: &Step) {
        match step {
            Step::Deliver(delivery) => {
                if let Delivery::Raft(Input::Propose { op, .. }) = **delivery {
                    self.proposals.push_back((op, Stopwatch::start()));
                }
            }
            Step::Io(Io::Diverged { .. }) => {
                counter!("jaco_state_hash_mismatch_total").increment(1)
            }
            Step::Io(Io::Firewall(jaco_firewall_core::Effect::Report(Report::Reconciled {
                count,
                ..
            }))) => counter!("jaco_firewall_repairs_total").increment((*count).into()),
            Step::Io(_) => {}
        }
    }

    pub(crate) fn record_effect(&mut self, effect: &Effect) {
        match effect {
            Effect::Apply(entries) => {
                for op in entries.iter().filter_map(|entry| entry.op) {
                    if let Some(took) = self.finish(op, "committed") {
                        histogram!("jaco_raft_commit_latency_seconds").record(took);
                    }
                }
            }
            Effect::Failed { op, why: Rejection::Unknown } => _ = self.finish(*op, "unknown"),
            Effect::Failed { op, .. } => _ = self.finish(*op, "rejected"),
            Effect::RoleChanged(status) => {
                gauge!("jaco_raft_term").set(status.term as f64);
                gauge!("jaco_raft_is_leader").set(u8::from(status.role == Role::Leader));
                if status.leader.is_some()
                    && self.led_term.replace(status.term).is_some_and(|old| old != status.term)
                {
                    counter!("jaco_raft_leader_changes_total").increment(1);
                }
            }
            _ => {}
        }
    }

    /// Counts the result of a proposal and returns its age. Returns `None` for other operations.
    fn finish(&mut self, op: OpId, result: &'static str) -> Option<Duration> {
        let position = self.proposals.iter().position(|(open, _)| *open == op)?;
        counter!("jaco_raft_proposals_total", "result" => result).increment(1);
        Some(self.proposals.remove(position)?.1.elapsed())
    }
}

/// Records a step of the scheduler if it was a pass.
pub(crate) fn record_pass(scheduler: &mut Scheduler, took: Duration) {
    let Some(pass) = scheduler.take_pass() else { return };
    histogram!("jaco_scheduler_pass_seconds").record(took);
    if let Some(lag) = pass.lag {
        histogram!("jaco_scheduler_reconcile_lag_seconds").record(lag + took);
    }
}

/// Records a change of the state at cluster time `now`. Only the leader counts what every node
/// sees, so that the sum over all nodes has each event once.
pub(crate) fn record_changes(
    [before, state]: [&State; 2],
    events: &[Event],
    is_leader: bool,
    now: WallMs,
) {
    for event in events {
        let Event::Audited(line) = event else { continue };
        if line.kind == AuditType::TokenRevoke {
            let took = seconds(now.0.saturating_sub(line.ts.0));
            histogram!("jaco_token_revocation_propagation_seconds").record(took);
        }
        if is_leader {
            counter!("jaco_audit_events_total", "type" => line.kind.to_string()).increment(1);
            renewals::count(line);
        }
    }
    if is_leader && !state.runs.ptr_eq(&before.runs) {
        let had_ended =
            |run: &Run| before.runs.get(&run.id).is_some_and(|earlier| earlier.state.has_ended());
        for run in state.runs.values().filter(|run| run.trigger != Trigger::Command) {
            if run.state.has_ended() && !had_ended(run) {
                counter!("jaco_job_runs_total", "result" => run.state.as_str()).increment(1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::render_once;
    use crate::metrics::tests::samples;
    use jaco_model::entity::AuditEvent;
    use jaco_raft_core::{Committed, Payload, Status};

    #[test]
    fn each_proposal_counts_once_and_a_read_does_not() {
        let mut meter = RaftMeter::default();
        let committed =
            |op| Committed { index: 1, term: 1, op, payload: Payload::Command(Vec::new()) };
        let text = render_once(|| {
            for op in [1, 2, 3].map(OpId) {
                let propose = Delivery::Raft(Input::Propose { op, data: Vec::new() });
                meter.record_step(&Step::Deliver(Box::new(propose)));
            }
            meter.record_effect(&Effect::Failed { op: OpId(2), why: Rejection::Overloaded });
            meter.record_effect(&Effect::Apply([None, Some(OpId(1))].map(committed).into()));
            for op in [3, 4].map(OpId) {
                meter.record_effect(&Effect::Failed { op, why: Rejection::Unknown });
            }
        });
        let expected = ["committed\"} 1", "rejected\"} 1", "unknown\"} 1"];
        assert_eq!(samples(&text, "jaco_raft_proposals_total{result=\""), expected);
        assert_eq!(samples(&text, "jaco_raft_commit_latency_seconds_count "), ["1"]);
        assert!(meter.proposals.is_empty());
    }

    #[test]
    fn finding_the_same_leader_again_is_no_change() {
        let mut meter = RaftMeter::default();
        let text = render_once(|| {
            for (term, leader) in [(4, Some(1)), (4, None), (4, Some(1)), (5, None), (6, Some(2))] {
                let status = Status { role: Role::Follower, term, leader };
                meter.record_effect(&Effect::RoleChanged(status));
            }
        });
        assert_eq!(samples(&text, "jaco_raft_leader_changes_total "), ["1"]);
    }

    #[test]
    fn a_follower_times_a_revocation_and_leaves_the_count_to_the_leader() {
        let events = [Event::Audited(AuditEvent {
            kind: AuditType::TokenRevoke,
            identity: "local".into(),
            ts: WallMs(1_000),
            raft_index: 1,
            payload: Default::default(),
        })];
        let state = State::default();
        for (is_leader, counted) in [(false, 0), (true, 1)] {
            let text =
                render_once(|| record_changes([&state; 2], &events, is_leader, WallMs(1_250)));
            assert_eq!(samples(&text, "jaco_token_revocation_propagation_seconds_sum "), ["0.25"]);
            assert_eq!(samples(&text, "jaco_audit_events_total").len(), counted);
        }
    }
}
