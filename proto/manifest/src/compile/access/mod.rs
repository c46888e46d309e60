//! The rights of a container: capabilities, namespaces and devices, and the fields that need
//! privileges.

pub(crate) mod admission;
pub(crate) mod devices;
pub(crate) mod security;
