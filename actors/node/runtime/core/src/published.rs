//! [`Published`]: the lists that the core keeps current for the DNS responder and the watchdog.

use crate::Effect;
use crate::tasks::Tasks;
use jaco_kit_core::Mono;
use jaco_model::InstanceId;
use jaco_state::State;
use std::collections::BTreeMap;

/// The lists as they were last sent. Each is sent again only when it changes.
#[derive(Debug)]
pub(crate) struct Published {
    /// The container addresses; `None` if a predecessor of this core sent them.
    addresses: Option<BTreeMap<InstanceId, BTreeMap<String, String>>>,
    kill_list: Option<BTreeMap<String, Mono>>,
    amendment: BTreeMap<String, Mono>,
}

impl Published {
    pub(crate) fn new() -> Published {
        Published { addresses: Some(BTreeMap::new()), kill_list: None, amendment: BTreeMap::new() }
    }

    /// Takes note that the addresses of a predecessor are in force.
    pub(crate) fn inherit_addresses(&mut self) {
        self.addresses = None;
    }

    pub(crate) fn update_addresses(
        &mut self,
        tasks: &Tasks,
        state: &State,
        is_engine_observed: bool,
    ) -> Option<Effect> {
        // The addresses of a predecessor stay in force until this core has seen the containers.
        if self.addresses.is_none() && !is_engine_observed {
            return None;
        }
        let mut addresses = BTreeMap::new();
        for task in tasks.iter() {
            let own = task.container().local_addresses(task.assignment(), state);
            if !own.is_empty() {
                addresses.insert(task.assignment().id().clone(), own);
            }
        }
        if self.addresses.as_ref() == Some(&addresses) {
            return None;
        }
        self.addresses = Some(addresses.clone());
        Some(Effect::LocalAddresses(addresses))
    }

    pub(crate) fn update_kill_list(&mut self, list: BTreeMap<String, Mono>) -> Option<Effect> {
        if self.kill_list.as_ref() == Some(&list) {
            return None;
        }
        self.kill_list = Some(list.clone());
        Some(Effect::SetKillList(list))
    }

    pub(crate) fn amend_kill_list(&mut self, amendment: BTreeMap<String, Mono>) -> Option<Effect> {
        if self.amendment == amendment {
            return None;
        }
        self.kill_list = None;
        self.amendment.clone_from(&amendment);
        Some(Effect::AmendKillList(amendment))
    }
}
