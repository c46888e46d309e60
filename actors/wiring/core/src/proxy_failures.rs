//! Reports a proxy that keeps failing. Such a proxy does not live long enough to judge its routes.

use crate::router::{EffectRouter, set_condition};
use crate::step::Step;
use jaco_kit_core::{Mono, Now};
use jaco_runtime_core::Condition;
use std::time::Duration;

/// The condition begins at this many failures in a series.
const FAILURES_MIN: u32 = 3;

/// One crash can fail several attempts to replace the proxy. They count once within this time.
const SAME_FAILURE_WITHIN: Duration = Duration::from_secs(10);

/// The time without a failure that ends a series.
const FORGET_AFTER: Duration = Duration::from_mins(5);

/// The present series of failures.
#[derive(Debug, Default)]
pub(crate) struct ProxyFailures {
    count: u32,
    counted_at: Option<Mono>,
    is_reported: bool,
}

impl EffectRouter {
    /// Records that the proxy has crashed, hung or not started.
    pub fn proxy_failed(&mut self, now: Now) {
        let failures = &mut self.health.proxy;
        if failures.counted_at.is_none_or(|at| now.mono.since(at) >= SAME_FAILURE_WITHIN) {
            failures.count += 1;
            failures.counted_at = Some(now.mono);
        }
    }

    /// Returns the change of the node's condition, if one is due.
    pub(crate) fn judge_proxy(&mut self, now: Mono) -> Option<Step> {
        let failures = &mut self.health.proxy;
        if failures.counted_at.is_some_and(|at| now.since(at) >= FORGET_AFTER) {
            failures.count = 0;
        }
        let is_failing = failures.count >= FAILURES_MIN;
        let has_changed = std::mem::replace(&mut failures.is_reported, is_failing) != is_failing;
        has_changed.then(|| set_condition(Condition::ProxyFailing, is_failing))
    }
}
