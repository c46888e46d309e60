//! Tests of tokens, and of what they may reach.

pub(crate) mod reach;
mod shared_networks;
mod tokens;
