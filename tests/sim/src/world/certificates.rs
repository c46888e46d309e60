//! The network path to the ACME CA. Requests and responses can be delayed, lost or rejected, and
//! the sending daemon may exit while its request is in flight.

use super::{World, proxy_driver};
use crate::acme_ca::{Arrived, Sender};
use crate::clock::START;
use crate::event::{Event, Incarnation};
use crate::host::Host;
use crate::phase::Phase;
use crate::queue::{MILLI, Micros, SECOND};
use crate::rekeys;
use jaco_acme_core::{Call, CallFailure, Input, is_skewed};
use jaco_kit_core::OpId;
use jaco_model::WallMs;
use jaco_state::State;
use jaco_wiring::Delivery;
use std::time::Duration;

/// A request in flight.
#[derive(Debug)]
pub(crate) struct AcmeRequest {
    op: OpId,
    /// The sender's cluster time.
    at: WallMs,
    term: u64,
    call: Call,
    fault: AcmeFault,
}

/// The fault injected into a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AcmeFault {
    None,
    /// The request is lost.
    Lost,
    /// The request is executed, but the response is lost.
    ResponseLost,
    /// 503.
    Busy,
    /// `badNonce`.
    Nonce,
    /// `rateLimited`.
    Limited,
}

/// Sends a daemon's request to the CA.
pub(crate) fn send_acme_request(
    world: &mut World,
    incarnation: Incarnation,
    op: OpId,
    at: WallMs,
    call: Call,
) {
    proxy_driver::check_token_confirmed(world, incarnation.host, &call);
    rekeys::check_revocation(world, &call);
    let faults = [
        AcmeFault::None,
        AcmeFault::Lost,
        AcmeFault::ResponseLost,
        AcmeFault::Busy,
        AcmeFault::Nonce,
        AcmeFault::Limited,
    ];
    let fault = match world.phase {
        // A rekey must finish, and a rate limit would add a quarter of an hour to most runs.
        Phase::Chaos if world.rekeys.is_some() => faults[world.random.weighted(&[80, 3, 10, 3, 4])],
        Phase::Chaos => faults[world.random.weighted(&[70, 5, 10, 5, 8, 2])],
        _ => AcmeFault::None,
    };
    let term =
        world.host(incarnation.host).running().map_or(0, |p| p.cores.raft.core.status().term);
    let delay = acme_delay(world);
    let request = AcmeRequest { op, at, term, call, fault };
    world.after(delay, Event::AcmeRequest(incarnation, Box::new(request)));
}

/// Handles a request at the CA, even if its sender has exited.
pub(crate) fn acme_request_arrives(
    world: &mut World,
    incarnation: Incarnation,
    request: AcmeRequest,
) {
    let AcmeRequest { op, at, term, call, fault } = request;
    let now = WallMs(START + world.now / MILLI);
    let result = if is_skewed(at, now) {
        Err(CallFailure::Clock { ca_time: now })
    } else if let Some(failure) = injected_failure(fault) {
        Err(failure)
    } else {
        // A failed validation would delay a rekey as long as a rate limit.
        let is_answered = world.rekeys.is_some() || is_answered(world, &call);
        // The upper half of an operation's id is its core's epoch.
        let sender = Sender { term, epoch: op.0 >> 32 };
        match world.acme_ca.serve(Arrived { call: &call, sender, is_answered, now }) {
            Err(what) => return world.violate(format!("certificates: {what}")),
            Ok(_) if fault == AcmeFault::ResponseLost => Err(silence()),
            Ok(result) => result,
        }
    };
    let number = u64::from(result.is_ok());
    world.trace.note(world.now, &[13, incarnation.host.number(), op.0, number], || {
        format!("{}   CA ({fault:?}): {call:?}: {result:?}", incarnation.host)
    });
    let delay = match &result {
        Err(CallFailure::Transport { detail, .. }) if *detail == SILENCE => 10 * SECOND,
        _ => acme_delay(world),
    };
    let input = Input::CallFinished { op, result };
    world.after(delay, Event::Deliver(incarnation, Box::new(Delivery::Acme(input))));
}

/// Draws the one-way latency to the CA.
fn acme_delay(world: &mut World) -> Micros {
    // A rekey should find certificates.
    let per_mille = if world.rekeys.is_some() { 50 } else { 400 };
    let is_slow = world.phase == Phase::Chaos && world.random.chance(per_mille);
    world.random.between(MILLI, if is_slow { 4 * SECOND } else { 400 * MILLI })
}

/// Returns true if a randomly chosen node serves the challenge token.
fn is_answered(world: &mut World, call: &Call) -> bool {
    let Some(key) = world.acme_ca.token_of(call) else { return false };
    let shown = |host: &Host| Some((host.id, host.running()?.published.clone()?));
    let nodes: Vec<_> = world.hosts.iter().filter_map(shown).collect();
    let validated = world.random.pick(&nodes);
    validated.is_some_and(|(_, state)| state.challenge_tokens.contains_key(&key))
}

/// Checks that each domain has a certificate, or a recorded reason for the delay.
pub(crate) fn check_certificates(state: &State) -> Result<(), String> {
    let mut standings = state.acme_directories.values();
    let is_off = standings.any(|known| known.failure.is_some() || known.clock.is_some());
    let held = state.acme_accounts.values().filter_map(|account| account.held_until);
    let waits = held.max().is_some_and(|until| until > state.cluster_time());
    for domain in jaco_state::acme_domains(state).keys() {
        let known = state.certificates.get(domain);
        let is_known = known.is_some_and(|one| one.issued.is_some() || one.failure.is_some());
        if !is_known && !waits && !is_off {
            return Err(format!("{domain} has no certificate: {:?}", state.acme_orders));
        }
    }
    Ok(())
}

/// Error detail of a lost request or response.
const SILENCE: &str = "no answer";

fn silence() -> CallFailure {
    CallFailure::Transport { detail: SILENCE.to_owned(), retry_after: None }
}

fn injected_failure(fault: AcmeFault) -> Option<CallFailure> {
    let problem = |kind: &str, status, retry_after| CallFailure::Problem {
        kind: kind.to_owned(),
        detail: String::new(),
        status,
        retry_after,
    };
    match fault {
        AcmeFault::None | AcmeFault::ResponseLost => None,
        AcmeFault::Lost => Some(silence()),
        AcmeFault::Busy => {
            Some(CallFailure::Transport { detail: "503".to_owned(), retry_after: None })
        }
        AcmeFault::Nonce => Some(problem("badNonce", 400, None)),
        AcmeFault::Limited => Some(problem("rateLimited", 429, Some(Duration::from_secs(5)))),
    }
}
