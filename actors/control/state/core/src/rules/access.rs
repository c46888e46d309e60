//! The rules for rights, and what a token may reach.

pub(crate) mod privilege;
pub(crate) mod reach;
