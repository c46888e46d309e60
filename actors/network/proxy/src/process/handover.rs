//! [`Handover`]: the proxy's part in a planned move of the entry's address (ADR 0137).
//!
//! The daemon repeats its call until the address is idle, and then drops the address. No call ends the
//! handover: it lapses, so that it also ends if the daemon dies.

use super::ingress::Ingress;
use super::syn_filter;
use jaco_kit_core::Mono;
use jaco_model::request_hold::AddressUse;
use jaco_model::spec::EntryAddress;
use std::time::Duration;

/// The time in which TCP handshakes complete, and in which a client may still use an idle connection.
/// A busy client so gets `Connection: close` instead of a close that may cross its next request.
const LAST_REQUESTS: Duration = Duration::from_millis(250);

/// The time for the kernel to deliver the last bytes of closed connections.
const DELIVERY: Duration = Duration::from_millis(100);

/// The time for which a call lasts.
const CALL_LASTS: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(super) struct Handover(Option<Closing>);

#[derive(Debug)]
struct Closing {
    /// The time from which the address is idle, unless it has a connection until then.
    idle_at: Mono,
    lapses_at: Mono,
}

impl Handover {
    pub(super) fn quiesce(
        &mut self,
        now: Mono,
        ingress: &Ingress,
        address: EntryAddress,
    ) -> AddressUse {
        // A hold may last 30 s, and the visitors of other sites must not wait for it.
        if ingress.http.has_held_requests() {
            self.end(ingress);
            return AddressUse::Holding;
        }
        let closing = self.0.get_or_insert_with(|| Closing::begin(now, ingress, address));
        closing.lapses_at = now.plus(CALL_LASTS);
        if ingress.http.has_entry_connections() {
            closing.idle_at = closing.idle_at.max(now.plus(DELIVERY));
        }
        if now >= closing.idle_at { AddressUse::Idle } else { AddressUse::Closing }
    }

    pub(super) fn end_if_lapsed(&mut self, now: Mono, ingress: &Ingress) {
        if self.0.as_ref().is_some_and(|closing| now >= closing.lapses_at) {
            self.end(ingress);
        }
    }

    fn end(&mut self, ingress: &Ingress) {
        if self.0.take().is_some() {
            ingress.http.return_to_entry();
            ingress.sockets.all().iter().for_each(|socket| syn_filter::detach(socket));
        }
    }
}

impl Closing {
    fn begin(now: Mono, ingress: &Ingress, address: EntryAddress) -> Closing {
        for socket in ingress.sockets.all() {
            if let Err(error) = syn_filter::attach(&socket, address) {
                tracing::warn!(%error, "cannot let new connections wait for the entry's next holder");
            }
        }
        ingress.http.leave_entry(LAST_REQUESTS);
        Closing { idle_at: now.plus(LAST_REQUESTS), lapses_at: now }
    }
}
