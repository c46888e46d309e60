//! UDP sessions on their way from a retired proxy to its successor.
//!
//! Two processes cannot share the datagrams of one port by client, so a session moves with its
//! socket. The replica goes on seeing the same source port.

use jaco_ingress_core::{ListenKey, SessionKey};
use jaco_model::InstanceId;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

/// A UDP session outside a balancer.
#[derive(Debug)]
pub struct Flow {
    pub key: SessionKey,
    pub replica: InstanceId,
    /// Connected to the replica.
    pub socket: OwnedFd,
}

/// The flows whose listening sockets are not open yet.
#[derive(Debug, Default)]
pub(super) struct InheritedFlows(RefCell<BTreeMap<ListenKey, Vec<Flow>>>);

impl InheritedFlows {
    pub(super) fn replace(&self, flows: Vec<Flow>) {
        let mut by_port = self.0.borrow_mut();
        by_port.clear();
        for flow in flows {
            by_port.entry(flow.key.port).or_default().push(flow);
        }
    }

    /// Removes the flows whose clients send to the port's socket at `bound`.
    pub(super) fn take(&self, port: ListenKey, bound: SocketAddr) -> Vec<Flow> {
        let mut by_port = self.0.borrow_mut();
        let Some(flows) = by_port.get_mut(&port) else { return Vec::new() };
        let arrives_here = |flow: &mut Flow| {
            let local = flow.key.local;
            local == bound.ip() || bound.ip().is_unspecified() && local.is_ipv4() == bound.is_ipv4()
        };
        flows.extract_if(.., arrives_here).collect()
    }
}
