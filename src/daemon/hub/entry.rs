//! Passes effects to the driver of the entry, describes this host for it, and ends this node's part
//! in the entry.

use super::{Hub, Inner};
use jaco_entry_core::{Effect, Input, Settings, has_handed_over};
use jaco_kit::{error_chain, task};
use jaco_kit_core::OpId;
use jaco_model::entity::EntryHost;
use jaco_model::request_hold::AddressUse;
use jaco_model::spec::EntryAddress;
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_peers::rpc::{Call, Method};
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::time::Duration;

/// The longest wait of a stop for the next holder.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(2);

impl Inner {
    pub(super) fn entry(&self, effect: Effect) {
        match effect {
            Effect::Ping { op, targets } => self.ping_uplink(op, targets),
            Effect::Quiesce { op, address } => self.quiesce_entry(op, address),
            other => {
                if let Some(driver) = &self.drivers.entry {
                    driver.run(other);
                }
            }
        }
    }

    fn quiesce_entry(&self, op: OpId, address: EntryAddress) {
        let core = self.shells.entry.clone();
        let proxy = self.channels.proxy.borrow().clone();
        task::spawn_local(task::operation(async move {
            let usage = match proxy {
                Some(proxy) => proxy.quiesce_entry(address).await,
                None => AddressUse::Idle,
            };
            core.send(Input::Quiesced { op, usage });
        }));
    }
}

impl Hub {
    /// Reports that this node stops for good, and waits until the entry no longer depends on it.
    pub(crate) async fn hand_over_entry(&self) {
        self.inner.borrow().shells.entry.send(Input::Stopping);
        let mut states = self.inner.borrow().channels.state.subscribe();
        let me = self.node_id();
        let now = WallMs(self.cluster_now().wall.0);
        let handed_over = states.wait_for(|state| has_handed_over(state, &me, now));
        if tokio::time::timeout(HAND_OVER_WITHIN, handed_over).await.is_err() {
            tracing::warn!("the hand-over of the entry has not ended in time");
        }
    }

    /// Ends the driver and removes the address, whatever the state says.
    pub(crate) async fn drop_entry_address(&self) {
        let driver = self.inner.borrow_mut().drivers.entry.take();
        if let Some(driver) = driver {
            driver.stop().await;
            remove_entry_address().await;
        }
    }
}

/// Removes the address from a host on which no driver runs.
pub(crate) async fn remove_entry_address() {
    if let Err(error) = jaco_entry::remove_addresses().await {
        tracing::warn!(error = error_chain(&error), "cannot remove the entry's address");
    }
}

/// Asks a node whether it could provide an entry, before one is set.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct DescribeEntryHost {}

impl Call for DescribeEntryHost {
    const METHOD: Method = Method::EntryHost;
    const TIMEOUT: Duration = Duration::from_secs(3);
    type Reply = EntryHost;
}

impl DescribeEntryHost {
    pub(crate) async fn serve(self, settings: Settings) -> Result<EntryHost, Fault> {
        match jaco_entry::read_host().await {
            Ok(network) => Ok(settings.describe(&network)),
            Err(error) => Err(Fault::new(ErrorCode::Internal, error_chain(&error))),
        }
    }
}

/// Asks a node for the MAC address that answers for `address` on its link.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct FindStranger {
    pub(crate) address: IpAddr,
}

impl Call for FindStranger {
    const METHOD: Method = Method::FindStranger;
    const TIMEOUT: Duration = Duration::from_secs(5);
    type Reply = Option<String>;
}

impl FindStranger {
    pub(crate) async fn serve(self) -> Result<Option<String>, Fault> {
        match jaco_entry::find_stranger(self.address).await {
            Ok(stranger) => Ok(stranger.map(|mac| mac.to_string())),
            Err(error) => Err(Fault::new(ErrorCode::Internal, error_chain(&error))),
        }
    }
}
