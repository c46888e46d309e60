//! Keeps the incidents that follow from a lost host away from people, who have the alert about that
//! host. One that outlasts its cause is sent after all.

use crate::Audience;
use crate::channel::Channel;
use crate::settings::CONSEQUENCE_GRACE;
use jaco_kit_core::Mono;
use jaco_model::entity::Incident;
use jaco_state::State;
use std::collections::BTreeMap;

/// The open incidents that no lost host explains any more, each with the time since then.
#[derive(Debug, Default)]
pub(crate) struct Consequences(BTreeMap<String, Mono>);

impl Consequences {
    pub(crate) fn check(&mut self, now: Mono, state: &State) {
        let earlier = std::mem::take(&mut self.0);
        for incident in state.incidents.values() {
            if incident.end.is_none()
                && incident.lost_host().is_some()
                && jaco_why::lost_host_behind(state, &incident.problem).is_none()
            {
                let since = earlier.get(&incident.id).copied().unwrap_or(now);
                self.0.insert(incident.id.clone(), since);
            }
        }
    }

    /// Returns true if the channel must not get the incident now.
    pub(crate) fn withholds(&self, now: Mono, incident: &Incident, channel: &Channel) -> bool {
        let stands_alone = incident.end.is_none()
            && self.0.get(&incident.id).is_some_and(|since| since.plus(CONSEQUENCE_GRACE) <= now);
        is_folded(incident, channel) && !stands_alone
    }
}

/// Returns true if the alert about a lost host has stood for the incident on this channel so far.
pub(crate) fn is_folded(incident: &Incident, channel: &Channel) -> bool {
    channel.audience == Audience::People
        && incident.lost_host().is_some()
        && !incident.begun_on.contains(&channel.name)
        && !channel.is_sending(&incident.id)
}
