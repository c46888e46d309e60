//! The choice of a node for a slot: the requirements of a replica, the free capacity, the filters,
//! and the ranking in `select_node`.

pub(crate) mod address_filter;
pub(crate) mod allocations;
pub(crate) mod capacity;
pub(crate) mod filter;
pub(crate) mod group_places;
pub(crate) mod requirements;
pub(crate) mod select_node;
pub(crate) mod service_selector;
