//! The rules for rights, and what a token may reach.

pub(crate) mod one_off;
pub(crate) mod privilege;
pub(crate) mod reach;
pub(crate) mod visible;
