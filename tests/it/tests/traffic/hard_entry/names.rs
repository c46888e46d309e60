//! Real daemons keep the records of their names at Knot.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry::NameServer;
use jaco_it::{ALL, with_cluster};

/// The second name has its records from the wildcard.
const NAMES: [&str; 2] = ["shop.test", "any.shop.test"];

#[test]
fn the_names_lead_to_the_nodes_that_are_up() -> Result<()> {
    with_cluster("entry-names", 3, 0, |c| {
        let zone = NameServer::start(&c.lab().add_outsider()?)?;
        zone.configure(c)?;
        c.form("names", ALL.len())?;
        c.node(0).ok(&["cluster", "set", "entry.names=shop.test,*.shop.test"])?;
        NAMES.iter().try_for_each(|name| zone.await_nodes(name, c, &ALL))?;

        let leader = c.healthy(&ALL)?;
        let others = Vec::from_iter(ALL.into_iter().filter(|node| *node != leader));
        c.node_mut(leader).daemon().pull_plug()?;
        NAMES.iter().try_for_each(|name| zone.await_nodes(name, c, &others)).context("the loss")?;
        c.node_mut(leader).daemon().plug_in()?;
        NAMES.iter().try_for_each(|name| zone.await_nodes(name, c, &ALL)).context("the return")?;

        let with_foreign = "entry.names=shop.test,mail.shop.test";
        let error = c.node(0).json(&["cluster", "set", with_foreign])?.exits(1)?.error()?;
        let foreign = NameServer::FOREIGN_ADDRESS;
        let names_record = error.to_string().contains(&foreign.to_string());
        ensure!(error["code"] == "entry_conflict" && names_record, "{error:#}");
        ensure!(zone.addresses("mail.shop.test")? == BTreeSet::from([foreign]));

        c.node(0).ok(&["cluster", "set", "entry.names-"])?;
        c.node(0).settled_index()?;
        NAMES.iter().try_for_each(|name| zone.await_nodes(name, c, &ALL))
    })
}
