//! The queries about rights, and what a token may reach.

pub(crate) mod readable;
