//! Tests of the mesh with real TUN interfaces, helper processes and routes in separate network
//! namespaces. They need root and `/dev/net/tun`. `cargo xtask test --kernel` runs them with the
//! kernel's WireGuard.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod host;
mod node;
mod world;

mod choice;
mod helper;
mod peers;
mod pool;
mod repair;
mod restart;
mod traffic;

use std::ffi::OsString;

/// Entry point of the helper: the driver starts this binary with only this test selected, and the
/// helper's arguments after `--`. Without such arguments the test does nothing.
#[test]
fn helper_process() {
    let words: Vec<OsString> =
        std::env::args_os().skip_while(|word| word != "--").skip(1).collect();
    if !words.is_empty() {
        jaco_netmesh::helper::run(words).unwrap();
    }
}
