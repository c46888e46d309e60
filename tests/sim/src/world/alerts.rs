//! Two channels that record the alerts that they accept, and invariant 220.

use super::World;
use crate::event::{Event, HostId, Incarnation};
use crate::phase::Phase;
use crate::queue::{MILLI, Micros, SECOND};
use jaco_kit_core::OpId;
use jaco_model::entity::IncidentPhase;
use jaco_model::view::ProblemKind;
use jaco_notify_core::{Alert, Input, Leader};
use jaco_wiring::Delivery;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The first accepts every alert. The second rejects half of them while faults happen.
pub(crate) const CHANNELS: [&str; 2] = ["sure", "flaky"];

/// The fewest alerts in a minute on a channel that sends at its rate limit, one in five seconds.
const AT_RATE_LIMIT: usize = 11;

/// A core: its host, the number of the daemon's start, and the core's epoch.
type Sender = (HostId, u64, u32);

/// The accepted alerts by channel and incident.
#[derive(Debug, Default)]
pub(crate) struct Alerts(BTreeMap<(String, String), Received>);

#[derive(Debug, Default)]
struct Received {
    /// True unless only its sender knows the incident.
    is_replicated: bool,
    beginnings: Vec<Sender>,
    ends: Vec<Sender>,
    times: Vec<Micros>,
}

impl Alerts {
    /// Returns true if the first channel has an alert about a missing leader without its end.
    pub(crate) fn has_open_no_leader(&self) -> bool {
        let mut received = self.0.iter().filter(|((channel, _), _)| channel == CHANNELS[0]);
        received.any(|(_, received)| !received.is_replicated && received.ends.is_empty())
    }

    /// Returns true if the second channel has got as many alerts in the last minute as it may.
    pub(crate) fn is_at_rate_limit(&self, now: Micros) -> bool {
        let received = self.0.iter().filter(|((channel, _), _)| channel == CHANNELS[1]);
        let times = received.flat_map(|(_, received)| &received.times);
        times.filter(|time| now - **time <= 60 * SECOND).count() >= AT_RATE_LIMIT
    }

    /// Returns the number of replicated incidents whose end the first channel has.
    pub(crate) fn n_ended(&self) -> usize {
        let received = self.0.iter().filter(|((channel, _), _)| channel == CHANNELS[0]);
        received.filter(|(_, received)| received.is_replicated && !received.ends.is_empty()).count()
    }
}

pub(crate) fn send_alert(
    world: &mut World,
    from: Incarnation,
    op: OpId,
    channel: &str,
    alert: &Alert,
) {
    let fails = channel == CHANNELS[1] && world.phase == Phase::Chaos && world.random.chance(500);
    if !fails {
        let check = accept_alert(world, from, channel, alert);
        let id = &alert.id;
        world.require(check.map_err(|what| format!("invariant 220: {id} on {channel}: {what}")));
    }
    let result = if fails { Err("rejected".to_owned()) } else { Ok(()) };
    let delay = world.random.between(MILLI, 2_000 * MILLI);
    let sent = Delivery::Notify(Input::Sent { op, result });
    world.after(delay, Event::Deliver(from, Box::new(sent)));
}

pub(crate) fn send_survey(world: &mut World, to: Incarnation, op: OpId) {
    let survey = Arc::new(jaco_scheduler::survey(&world.ledger.newest));
    let surveyed = Delivery::Notify(Input::Surveyed { op, survey });
    world.after(MILLI, Event::Deliver(to, Box::new(surveyed)));
}

fn accept_alert(
    world: &mut World,
    from: Incarnation,
    channel: &str,
    alert: &Alert,
) -> Result<(), &'static str> {
    let Some(process) = world.host(from.host).running() else { return Ok(()) };
    let sender = (from.host, from.number, process.cores.notify.epoch);
    let mut disks = world.hosts.iter().filter_map(|host| host.disk.as_ref());
    // The core's own term counts, because raft's step down may still be in its inbox.
    let is_deposed = match process.cores.notify.core.leader() {
        Leader::Me(term) => disks.any(|disk| disk.durable.hard_state.term > term),
        Leader::Other | Leader::Unknown => false,
    };
    let phase = alert.ended.map_or(IncidentPhase::Beginning, |_| IncidentPhase::End);
    let is_replicated = alert.kind != ProblemKind::NoLeader;
    let incidents = &world.ledger.newest.incidents;
    let due = incidents.get(&alert.id).and_then(|incident| incident.due_on(channel));
    if is_replicated && !is_deposed && world.rescue.is_none() && due != Some(phase) {
        return Err("the committed state does not ask for this alert");
    }
    let received = world.alerts.0.entry((channel.to_owned(), alert.id.clone())).or_default();
    received.is_replicated = is_replicated;
    let senders = match phase {
        IncidentPhase::Beginning => &mut received.beginnings,
        IncidentPhase::End if is_replicated && received.beginnings.is_empty() => {
            return Err("no beginning");
        }
        IncidentPhase::End => &mut received.ends,
    };
    if senders.contains(&sender) {
        return Err("one core has sent it twice");
    }
    senders.push(sender);
    received.times.push(world.now);
    Ok(())
}

/// Checks that no alert is outstanding, and that no incident has vanished without its end.
pub(crate) fn check_alerts(world: &World) -> Result<(), String> {
    let incidents = &world.ledger.newest.incidents;
    for (id, incident) in incidents {
        if let Some(channel) = CHANNELS.iter().find(|channel| incident.due_on(channel).is_some()) {
            return Err(format!("invariant 220: an alert of {id} is due on {channel}"));
        }
    }
    if world.rescue.is_some() {
        return Ok(());
    }
    for ((channel, id), received) in &world.alerts.0 {
        let is_gone = received.is_replicated && !incidents.contains_key(id);
        if is_gone && channel == CHANNELS[0] && received.ends.is_empty() {
            return Err(format!("invariant 220: {id} was removed without its end"));
        }
    }
    Ok(())
}
