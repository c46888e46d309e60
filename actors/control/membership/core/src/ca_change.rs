//! [`CaChange`]: this node's steps after the cluster CA has changed.
//!
//! A rekey changes the CA, and a rescue from a log without that rekey changes it back.

use crate::{Certificate, View};
use jaco_kit_core::{Backoff, Mono};
use std::time::Duration;

const FIRST_RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_mins(1);

/// The next step towards a confirmed certificate from the state's CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CaStep {
    /// Obtain a certificate from the CA with this certificate.
    Renew(String),
    /// Confirm the rekey with this log index.
    Confirm(u64),
}

/// The step that is open. A new one is due at once, and is then repeated with back-off.
#[derive(Debug)]
pub(crate) struct CaChange {
    step: Option<CaStep>,
    due_at: Mono,
    backoff: Backoff,
}

impl CaChange {
    pub(crate) fn new(seed: u64) -> CaChange {
        CaChange {
            step: None,
            due_at: Mono(0),
            backoff: Backoff::new(FIRST_RETRY, RETRY_MAX, seed),
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.step.is_some().then_some(self.due_at)
    }

    /// Returns the step to take now, if there is one.
    pub(crate) fn advance(&mut self, now: Mono, view: &View, own: &Certificate) -> Option<CaStep> {
        let step = open_step(view, own);
        if step != self.step {
            self.step = step;
            self.due_at = now;
            self.backoff.reset();
        }
        if self.deadline()? > now {
            return None;
        }
        self.due_at = now.plus(self.backoff.next_delay());
        self.step.clone()
    }
}

fn open_step(view: &View, own: &Certificate) -> Option<CaStep> {
    if !view.can_renew() {
        return None;
    }
    let ca = &view.state.cluster_ca()?.certificate;
    if own.issuer.as_ref() != Some(ca) {
        return Some(CaStep::Renew(ca.clone()));
    }
    let rekey = view.state.last_rekey()?;
    rekey.unconfirmed.contains(&view.me).then_some(CaStep::Confirm(rekey.index))
}
