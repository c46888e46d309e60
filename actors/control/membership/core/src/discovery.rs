//! Member discovery and the removal check, for a node that has no leader or has not caught up.
//!
//! While a node is down or partitioned, other nodes may join, move or get new certificates. If one
//! of them becomes leader, the node would reject it forever. So it requests the member list from
//! its known peers, in rounds.
//!
//! If no peer replies, all hosts may have new addresses. Their hostnames are then resolved, so that
//! entries in DNS or `/etc/hosts` restore the cluster. A name may also resolve to a public or
//! wildcard address, so a result is kept only if the member replies there.
//!
//! Or this node was removed, and every peer port rejects it. So it also queries the join APIs,
//! which need no client certificate, and leaves if a majority of its peers confirm the removal.
//!
//! | phase | event | next phase |
//! |---|---|---|
//! | `Idle`, `Paused` | the view is not current; the pause is over | `Querying` |
//! | `Paused` | the pause is over and the view is current | `Idle` |
//! | `Querying` | every third failed round in a row, if no lookups are in use | `LookingUp` |
//! | `Querying`, `LookingUp` | three or more rounds in a row have failed | `CheckingRemoval` |
//! | `Querying`, `CheckingRemoval` | all results have arrived | `Paused` |

use crate::messages::{MemberList, Standing};
use crate::roster::Roster;
use crate::{Effect, Lookup, View};
use jaco_kit_core::Mono;
use jaco_model::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Pause between two rounds; longer than most elections.
const PAUSE: Duration = Duration::from_secs(3);

/// Rounds without any reply before hostnames are resolved and the join APIs are queried.
const FAILED_ROUNDS_MAX: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Discovery {
    phase: Phase,
    failed_rounds: u32,
}

#[derive(Debug, Default)]
enum Phase {
    #[default]
    Idle,
    Querying(Poll<MemberList>),
    LookingUp,
    CheckingRemoval(Poll<Standing>),
    Paused(Mono),
}

/// One request to each of several peers.
#[derive(Debug)]
struct Poll<T> {
    size: usize,
    waiting: BTreeSet<NodeId>,
    replies: BTreeMap<NodeId, T>,
}

impl<T> Poll<T> {
    fn of(nodes: impl Iterator<Item = NodeId>) -> Poll<T> {
        let waiting: BTreeSet<NodeId> = nodes.collect();
        Poll { size: waiting.len(), waiting, replies: BTreeMap::new() }
    }

    fn record(&mut self, node: NodeId, reply: Option<T>) {
        if self.waiting.remove(&node) {
            self.replies.extend(reply.map(|reply| (node, reply)));
        }
    }
}

impl Discovery {
    pub(crate) fn members_reported(&mut self, node: NodeId, list: Option<MemberList>) {
        if let Phase::Querying(poll) = &mut self.phase {
            poll.record(node, list);
        }
    }

    pub(crate) fn standing_reported(&mut self, node: NodeId, standing: Option<Standing>) {
        if let Phase::CheckingRemoval(poll) = &mut self.phase {
            poll.record(node, standing);
        }
    }

    /// Continues the round after its lookups.
    pub(crate) fn looked_up(&mut self, view: &View, effects: &mut Vec<Effect>) {
        if matches!(self.phase, Phase::LookingUp) {
            self.phase = check_removal(view, effects);
        }
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        if let Phase::Paused(until) = self.phase { Some(until) } else { None }
    }

    /// Takes every transition that is due. A poll of no peers is complete at once.
    pub(crate) fn advance(
        &mut self,
        now: Mono,
        view: &View,
        roster: &mut Roster,
        effects: &mut Vec<Effect>,
    ) {
        loop {
            self.phase = match &mut self.phase {
                Phase::Paused(until) if *until <= now => Phase::Idle,
                Phase::Idle if view.is_current() => return self.failed_rounds = 0,
                Phase::Idle => {
                    let nodes = roster.peers(&view.state).into_iter().map(|peer| peer.record.node);
                    let poll = Poll::of(nodes.filter(|node| *node != view.me));
                    effects.extend(poll.waiting.iter().cloned().map(Effect::QueryMembers));
                    Phase::Querying(poll)
                }
                Phase::Querying(poll) if poll.waiting.is_empty() => {
                    let lists = std::mem::take(&mut poll.replies);
                    self.end_round(lists, view, roster, effects)
                        .unwrap_or(Phase::Paused(now.plus(PAUSE)))
                }
                Phase::CheckingRemoval(poll) if poll.waiting.is_empty() => {
                    let confirmations = poll
                        .replies
                        .values()
                        .filter(|standing| **standing == Standing::Removed)
                        .count();
                    if confirmations > poll.size / 2 {
                        effects.push(Effect::Leave { confirmations });
                    }
                    Phase::Paused(now.plus(PAUSE))
                }
                Phase::Querying(_)
                | Phase::LookingUp
                | Phase::CheckingRemoval(_)
                | Phase::Paused(_) => return,
            };
        }
    }

    /// Uses the replies of a round. Returns the next phase if too many rounds have had none.
    fn end_round(
        &mut self,
        lists: BTreeMap<NodeId, MemberList>,
        view: &View,
        roster: &mut Roster,
        effects: &mut Vec<Effect>,
    ) -> Option<Phase> {
        if !lists.is_empty() {
            self.failed_rounds = 0;
            let mut has_changed = roster.retain_lookups(|node| lists.contains_key(node));
            for list in lists.into_values() {
                has_changed |= roster.accept(list, &view.state);
            }
            if has_changed {
                effects.extend(roster.publish(&view.state));
            }
            return None;
        }
        self.failed_rounds += 1;
        // Alternate between the addresses from hostnames and those in the log.
        if self.failed_rounds.is_multiple_of(FAILED_ROUNDS_MAX) {
            if !roster.has_lookups() {
                effects.push(look_up(view));
                return Some(Phase::LookingUp);
            }
            roster.set_lookups(Vec::new());
            effects.extend(roster.publish(&view.state));
        }
        (self.failed_rounds >= FAILED_ROUNDS_MAX).then(|| check_removal(view, effects))
    }
}

fn look_up(view: &View) -> Effect {
    let lookups = view.others().map(|node| Lookup {
        node: node.id.clone(),
        name: node.name.clone(),
        known: node.facts.address.clone(),
    });
    Effect::LookUp(lookups.collect())
}

fn check_removal(view: &View, effects: &mut Vec<Effect>) -> Phase {
    for node in view.others() {
        let address = node.facts.api_address.clone();
        let key = node.key.clone();
        effects.push(Effect::QueryStanding { node: node.id.clone(), address, key });
    }
    Phase::CheckingRemoval(Poll::of(view.others().map(|node| node.id.clone())))
}
