//! Finds out that another host runs a copy of this node's data directory, as after cloning a VM.
//!
//! Both hosts have the same key, so peers cannot tell them apart. The host at the address that the
//! cluster lists is the member, and the other one fences itself. The other one has no leader,
//! because peers dial the listed address, so discovery brings it their member lists.

use crate::messages::{MemberList, PeerRecord};
use crate::{Effect, Fence, View};

/// This node's raft id and address, to compare with the lists of its peers.
#[derive(Debug)]
pub(crate) struct DuplicateCheck {
    raft_id: u64,
    /// The advertised `host:port` of the peer transport, once the ports are open.
    address: Option<String>,
    is_querying: bool,
}

impl DuplicateCheck {
    pub(crate) fn new(raft_id: u64) -> DuplicateCheck {
        DuplicateCheck { raft_id, address: None, is_querying: false }
    }

    pub(crate) fn set_address(&mut self, address: String) {
        self.address = Some(address);
    }

    /// Compares this node with its record in a peer's list.
    pub(crate) fn review(&mut self, list: &MemberList, view: &View) -> Option<Effect> {
        if list.applied_index < view.state.applied_index {
            return None;
        }
        // A founder has no address in the state until its engine has responded.
        let listed = list.record_of(&view.me).filter(|listed| !listed.address.is_empty())?;
        let is_elsewhere = listed.address != *self.address.as_ref()?;
        if list.former_raft_ids.contains(&self.raft_id) {
            // A later copy has rejoined. On another host it may have newer volumes, so only the
            // user can decide against it.
            let fence = if is_elsewhere {
                Fence::Duplicate(listed.address.clone())
            } else {
                Fence::OldCopy(view.state.applied_index.to_string())
            };
            return Some(Effect::Fence(fence));
        }
        if !is_elsewhere || self.is_querying {
            return None;
        }
        self.is_querying = true;
        Some(Effect::QueryDuplicate(listed.clone()))
    }

    /// Takes the result of the query. If nobody runs at the listed address, this node has moved.
    pub(crate) fn reported(&mut self, running: Option<PeerRecord>) -> Option<Effect> {
        self.is_querying = false;
        Some(Effect::Fence(Fence::Duplicate(running?.address)))
    }
}
