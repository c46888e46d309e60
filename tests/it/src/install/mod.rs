//! Hosts without JACO, and the releases that are installed on them.

pub mod reboot;
pub mod release;
pub mod site;
