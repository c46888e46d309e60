//! [`Status`]: the facts about an instance that its node keeps current in the replicated state.

use jaco_model::entity::{Instance, InstanceState, RoutePorts, WritableMount};
use jaco_model::lease::{DataLease, LeaseClaim};
use jaco_model::{Fault, WallMs};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The part of an instance's status whose changes trigger a report.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Status {
    pub(crate) state: InstanceState,
    pub(crate) fault: Option<Fault>,
    pub(crate) container_id: Option<String>,
    pub(crate) addresses: BTreeMap<String, String>,
    pub(crate) restarts: u32,
    pub(crate) exit_code: Option<i64>,
    pub(crate) in_place_done: u64,
    pub(crate) leased: bool,
    pub(crate) data_lease: Option<LeaseClaim>,
    pub(crate) listening: Vec<u16>,
    pub(crate) memory_killed_at: Option<WallMs>,
    pub(crate) route_ports: Option<Box<RoutePorts>>,
    pub(crate) has_anonymous_volumes: bool,
    pub(crate) mounts: Arc<Vec<WritableMount>>,
}

impl Status {
    /// The status stored in the replicated state.
    pub(crate) fn of(instance: &Instance) -> Status {
        let status = &instance.status;
        Status {
            state: status.state,
            fault: status.fault.clone(),
            container_id: status.container_id.clone(),
            addresses: status.addresses.clone(),
            restarts: status.restarts,
            exit_code: status.exit_code,
            in_place_done: status.in_place_done,
            leased: status.leased,
            data_lease: status.data_lease.map(DataLease::claim),
            listening: status.listening.clone(),
            memory_killed_at: status.memory_killed_at,
            route_ports: status.route_ports.clone(),
            has_anonymous_volumes: status.has_anonymous_volumes,
            mounts: Arc::new(status.mounts.clone()),
        }
    }
}
