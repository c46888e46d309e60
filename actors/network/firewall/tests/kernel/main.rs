//! Tests of the driver against the real kernel, in separate network namespaces.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod fixture;
mod namespace;
mod packets;
mod repair;
mod scale;
mod shell;
mod slots;
mod sync_driver;
mod table;
mod topology;
