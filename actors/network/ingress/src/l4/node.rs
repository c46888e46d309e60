//! State that all published ports of a node share: their common limit and their sessions.

use super::flow::InheritedFlows;
use super::store::PortStore;
use super::traffic::Connections;
use super::udp::Session;
use crate::holds::Holds;
use jaco_ingress_core::{SessionGroup, UdpSessions};
use jaco_kit::Clock;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;

/// The connections and sessions of all ports.
#[derive(Debug)]
pub(super) struct NodePorts {
    pub(super) clock: Clock,
    /// Keeps idle clients from using up the proxy's file descriptors.
    max: u64,
    /// The number of connections and sessions.
    pub(super) open: Cell<u64>,
    pub(super) holds: Arc<Holds>,
    pub(super) tcp: Connections,
    /// Each task of a TCP connection holds a clone, also while it has no replica.
    pub(super) tcp_tasks: Rc<()>,
    pub(super) udp: RefCell<UdpSessions<Session>>,
    pub(super) inherited: InheritedFlows,
    pub(super) store: Option<Arc<dyn PortStore>>,
    /// Leaves new datagrams in the sockets, while replies are still relayed.
    pub(super) is_stopping: Cell<bool>,
}

impl NodePorts {
    pub(super) fn new(max: u64, store: Option<Arc<dyn PortStore>>, holds: Arc<Holds>) -> NodePorts {
        NodePorts {
            clock: holds.clock,
            holds,
            max,
            open: Cell::new(0),
            tcp: Connections::default(),
            tcp_tasks: Rc::default(),
            udp: RefCell::default(),
            inherited: InheritedFlows::default(),
            store,
            is_stopping: Cell::new(false),
        }
    }

    pub(super) fn tcp_connections(&self) -> u64 {
        Rc::strong_count(&self.tcp_tasks) as u64 - 1
    }

    /// Makes room for one connection or session. Returns false if the limit leaves none.
    pub(super) fn make_room(&self) -> bool {
        self.open.get() < self.max || self.evict(SessionGroup::Node)
    }

    /// Ends a finished UDP session of a group, if there is one.
    pub(super) fn evict(&self, group: SessionGroup) -> bool {
        self.udp.borrow_mut().evict(self.clock.mono(), group)
    }
}
