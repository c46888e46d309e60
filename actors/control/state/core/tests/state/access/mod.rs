//! Tests of tokens, and of what they may reach.

mod reach;
mod shared_networks;
mod tokens;
