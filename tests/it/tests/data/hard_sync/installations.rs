//! JACO is upgraded and then removed under a database that is in sync.

use anyhow::Result;
use jaco_it::data::sync::installed::{ledger_on, with_installation};
use jaco_it::data::sync::{HOLDER, PRIMARY, longest_wait};
use jaco_it::install::site::shell;
use jaco_it::jaco_binary;
use jaco_lab::ledger::{DATA, Database, Ledger};

#[test]
fn commits_go_on_through_an_upgrade_and_without_jaco() -> Result<()> {
    with_installation(&jaco_binary()?, "sync-installed", |installation| {
        println!("an upgrade: commits wait for {:.1?}", installation.upgrade()?);

        // An uninstall stops the daemon, so the standby takes over.
        let [primary, holder] = [PRIMARY, HOLDER].map(|node| &installation.site.servers[node]);
        let uninstall = || shell(primary, "jaco uninstall --force --yes").map(drop);
        let wait = longest_wait(&installation.writer, uninstall)?;
        println!("an uninstall: commits wait for {wait:.1?}");
        ledger_on(holder)?.verify(&installation.writer.commits())?;

        let mount = format!("--volume=jaco_bank_data:{DATA}");
        let image = Database::Postgres.image();
        primary.run_docker(&["run", "--detach", "--network=none", "--name=old", &mount, image])?;
        Ledger::in_container(primary, "old").write_to("127.0.0.1")?.await_more().map(drop)
    })
}
