//! Tests of the driver against the real kernel, in separate network namespaces.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod fixture;
mod looped;
mod many;
mod namespace;
mod packets;
mod repair;
mod rig;
mod slots;
mod table;
mod wires;
