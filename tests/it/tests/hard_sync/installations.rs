//! JACO is upgraded and then removed under a database that is in sync.

use std::time::Duration;

use anyhow::Result;
use jaco_it::site::shell;
use jaco_it::sync::installed::with_installation;
use jaco_it::sync::{PRIMARY, longest_wait};
use jaco_it::{jaco_binary, pause};

/// Longer than the lease of a server in sync.
const LEASE_TIME: Duration = Duration::from_secs(20);

#[test]
fn commits_go_on_through_an_upgrade_and_without_jaco() -> Result<()> {
    with_installation(&jaco_binary()?, "sync-installed", |installation| {
        println!("an upgrade: commits wait for {:.1?}", installation.upgrade()?);

        let neighbour = installation.server.write_to("127.0.0.1")?;
        let wait = longest_wait(&neighbour, || {
            shell(&installation.site.servers[PRIMARY], "jaco uninstall --force --yes")?;
            pause(LEASE_TIME);
            Ok(())
        })?;
        println!("an uninstall: commits wait for {wait:.1?}");
        installation.server.verify(&[installation.writer.commits(), neighbour.commits()].concat())
    })
}
