//! The hosts' checks of themselves, and the copies of a peer's state.
//!
//! Both complete at once and draw no random number, so they change nothing in a run in which every
//! host is fit.

use super::World;
use crate::event::HostId;
use crate::host::Host;
use jaco_liveness_core::health::Check;
use jaco_model::NodeId;

impl World {
    /// Gives each daemon its periodic look at its health.
    pub(crate) fn watch_health(&mut self) {
        for host in (0..self.hosts.len()).map(HostId) {
            let now = self.clock(host);
            let Host { paused_until: None, process: Some(process), .. } = self.host_mut(host)
            else {
                continue;
            };
            let steps = process.member.watch_health(now);
            self.run_steps(host, now, steps);
            let Some(process) = self.process_mut(host) else { continue };
            if process.cores.all().iter().any(|shell| shell.has_input()) {
                self.run_daemon(host);
            }
        }
    }

    pub(crate) fn run_check(&mut self, host: HostId, check: Check) {
        let now = self.clock(host);
        let Some(outcome) = self.outcome_of(host, check) else { return };
        let Some(process) = self.process_mut(host) else { return };
        let steps = process.member.checked(now, check, outcome);
        self.run_steps(host, now, steps);
    }

    /// Lends a peer's state to a host with an ailment. Any other request fails.
    pub(crate) fn borrow_state(&mut self, host: HostId, peer: &NodeId) {
        let now = self.clock(host);
        let lender = self.ailment(host).and(self.host_of(peer));
        let state = lender.and_then(|lender| self.host(lender).running()?.published.clone());
        let Some(process) = self.process_mut(host) else { return };
        let steps = process.member.state_borrowed(now, state);
        self.run_steps(host, now, steps);
    }
}
