//! [`MembershipCore`]: dispatches inputs to the roster, discovery, renewal and the lineage watch.

use crate::announcement::Announcement;
use crate::discovery::Discovery;
use crate::duplicate::DuplicateCheck;
use crate::lineage::Watch;
use crate::names::host_of;
use crate::own_address::OwnAddress;
use crate::renewal::Renewal;
use crate::roster::Roster;
use crate::{AddressCheck, Effect, Input, View};
use jaco_kit_core::{Core, Mono, Now, Restart};

/// Keeps this node in contact with its cluster. It starts with the first [`Input::Observed`].
#[derive(Debug)]
pub struct MembershipCore {
    view: Option<View>,
    has_open_ports: bool,
    roster: Roster,
    discovery: Discovery,
    renewal: Renewal,
    lineage: Watch,
    duplicate: DuplicateCheck,
    address: OwnAddress,
    announcement: Announcement,
}

impl MembershipCore {
    pub fn new(raft_id: u64) -> MembershipCore {
        MembershipCore {
            view: None,
            has_open_ports: false,
            roster: Roster::default(),
            discovery: Discovery::default(),
            renewal: Renewal::new(raft_id),
            lineage: Watch::default(),
            duplicate: DuplicateCheck::new(raft_id),
            address: OwnAddress::default(),
            announcement: Announcement::default(),
        }
    }

    /// Handles an input. Returns true if the roster may have changed.
    fn handle(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) -> bool {
        match input {
            Input::Observed(view) => return self.observe(view, effects),
            Input::PortsOpened(stored) => {
                self.has_open_ports = true;
                self.lineage.expect(&stored);
                self.roster.set_stored(stored);
                return true;
            }
            Input::LineageSet(own) => self.lineage.start(own),
            Input::LineageReported(node, report) => self.lineage.reported(now.mono, node, report),
            Input::EpochSeen(epoch) => self.lineage.epoch_seen(epoch),
            Input::AddressSet(address) => {
                self.announcement.set_address(address.clone());
                self.duplicate.set_address(address);
            }
            Input::AddressesChecked(check) => self.check_address(now.mono, &check, effects),
            Input::ReachedAt(reached) => self.address.reached_at(&reached),
            Input::PeerMoved(node, address) => {
                let Some(view) = &self.view else { return false };
                self.roster.redirect(node, address, &view.state);
                return true;
            }
            Input::DuplicateReported(running) => effects.extend(self.duplicate.reported(running)),
            Input::MembersReported(node, list) => {
                // A copy on another host keeps the listed address at first, but is not there.
                if let (Some(list), Some(view)) = (&list, &self.view)
                    && !self.address.is_missing()
                {
                    self.announcement.review(&node, list, &view.me);
                    effects.extend(self.duplicate.review(list, view));
                }
                self.discovery.members_reported(node, list);
            }
            Input::LookedUp(found) => {
                self.roster.set_lookups(found);
                if let Some(view) = &self.view {
                    self.discovery.looked_up(view, effects);
                }
                return true;
            }
            Input::StandingReported(node, standing) => {
                self.discovery.standing_reported(node, standing);
            }
            Input::CertificateChanged(new) => {
                effects.extend(self.renewal.certificate_changed(now, new));
                if let Some(view) = &self.view {
                    self.renewal.review(view);
                }
            }
            Input::RenewalFailed => self.renewal.failed(now),
        }
        false
    }

    fn check_address(&mut self, now: Mono, check: &AddressCheck, effects: &mut Vec<Effect>) {
        let Some(view) = &self.view else { return };
        let roster = self.roster.peers(&view.state);
        let own = roster.iter().find(|peer| peer.record.node == view.me);
        let listed = own.and_then(|own| host_of(&own.record.address).parse().ok());
        let members = roster.into_iter().map(|peer| peer.record.node);
        let peers = Vec::from_iter(members.filter(|node| *node != view.me));
        self.address.checked(now, check, listed, &peers, effects);
        if self.address.is_missing() {
            self.announcement.start_over();
        } else if view.is_current() {
            self.announcement.send(peers, effects);
        }
    }

    fn observe(&mut self, view: View, effects: &mut Vec<Effect>) -> bool {
        // This runs for every applied batch, and few batches change a member.
        let is_same = self.view.as_ref().is_some_and(|old| {
            old.has_caught_up == view.has_caught_up && old.state.nodes == view.state.nodes
        });
        if !is_same || self.view.as_ref().is_some_and(|old| old.leader != view.leader) {
            self.renewal.review(&view);
        }
        let mut has_changed = !is_same && self.roster.update_from_log(&view, effects);
        has_changed |= self.roster.drop_stale_list(&view);
        self.view = Some(view);
        has_changed
    }
}

impl Core for MembershipCore {
    type Input = Input;
    type Effect = Effect;

    fn step(&mut self, now: Now, input: Input) -> Vec<Effect> {
        let mut effects = Vec::new();
        if self.handle(now, input, &mut effects)
            && let Some(view) = &self.view
        {
            effects.extend(self.roster.publish(&view.state));
        }
        effects.extend(self.wake(now));
        effects
    }

    fn wake(&mut self, now: Now) -> Vec<Effect> {
        let mut effects = Vec::new();
        if let (Some(view), true) = (&self.view, self.has_open_ports) {
            self.lineage.advance(now.mono, view, &mut effects);
            self.discovery.advance(now.mono, view, &mut self.roster, &mut effects);
            self.renewal.advance(now, view, &mut effects);
        }
        effects
    }

    fn deadline(&self) -> Option<Mono> {
        if self.view.is_none() || !self.has_open_ports {
            return None;
        }
        let all = [self.discovery.deadline(), self.renewal.deadline(), self.lineage.deadline()];
        all.into_iter().flatten().min()
    }
}

/// A late result for the previous core is still a true statement about its peer.
impl Restart for MembershipCore {
    fn resume(&mut self, _: Now, _: u32) {}
}
