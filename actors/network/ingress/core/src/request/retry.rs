//! Retry policy for HTTP requests (RFC 9110, 9.2.1 and 9.2.2).

use super::retry_budget::RetryBudget;
use jaco_kit_core::Mono;
use jaco_model::spec::LoadBalancing;

/// The outcome of an attempt that may be retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// No byte reached an application.
    Unsent,
    /// The upstream may have processed the request, but no response arrived.
    Lost,
    /// The upstream responded with this status.
    Responded(u16),
}

/// Retry state of one request.
#[derive(Clone, Copy, Debug)]
pub struct Retries {
    began: Mono,
    is_safe: bool,
    tries: u32,
}

impl Retries {
    /// Starts tracking a request. `is_safe` means a safe method without a body.
    pub fn new(is_safe: bool, now: Mono) -> Retries {
        Retries { began: now, is_safe, tries: 0 }
    }

    /// Returns true if a response with this status qualifies for a retry.
    pub fn retries_status(&self, lb: &LoadBalancing, status: u16) -> bool {
        self.is_safe && lb.retry_on.contains(&status)
    }

    /// Returns true and counts the retry if another attempt is allowed. The route's budget is
    /// charged only if the last attempt may have reached the application.
    pub fn should_retry(
        &mut self,
        lb: &LoadBalancing,
        tried: AttemptOutcome,
        budget: &RetryBudget,
        now: Mono,
    ) -> bool {
        let may = match tried {
            AttemptOutcome::Unsent => true,
            AttemptOutcome::Lost => self.is_safe,
            AttemptOutcome::Responded(status) => self.retries_status(lb, status),
        };
        let is_early = now.since(self.began) < lb.retry_for.std();
        if !may || !is_early || self.tries >= u32::from(lb.retries) {
            return false;
        }
        self.tries += 1;
        // An unsent request adds no load, and one dead replica would otherwise exhaust the budget.
        tried == AttemptOutcome::Unsent || budget.try_withdraw(now)
    }
}
