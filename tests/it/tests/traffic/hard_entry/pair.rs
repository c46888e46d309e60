//! Of two nodes, the one that does not vote holds the address. So either may be lost.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry;
use jaco_it::{now, pause, with_cluster};

const VOTER: usize = 0;
const OTHER: usize = 1;

/// An address that nobody renews is gone after this time.
const MORE_THAN_A_LIFETIME: Duration = Duration::from_secs(35);

#[test]
fn the_address_survives_the_loss_of_either_of_two_nodes() -> Result<()> {
    with_cluster("entry-pair", 2, 2, |c| {
        let address = entry::address(c.lab());
        entry::serve_at(c.node(VOTER), address)?;
        entry::await_holder(c.lab(), address, |holder| holder == OTHER)?;
        let visitor = entry::visit(&c.lab().add_outsider()?, address)?;

        let began = now();
        c.node_mut(VOTER).daemon().pull_plug()?;
        pause(MORE_THAN_A_LIFETIME);
        c.node_mut(VOTER).daemon().plug_in()?;
        c.healthy(&[VOTER, OTHER])?;
        entry::has_always_answered(&visitor, began).context("the loss of the voter")?;
        ensure!(entry::holders(c.lab(), address)? == [OTHER], "the voter has taken the address");

        c.node_mut(OTHER).daemon().pull_plug()?;
        entry::await_holder(c.lab(), address, |holder| holder == VOTER)?;
        entry::await_answers(&visitor).context("the loss of the holder")?;

        let began = now();
        c.node_mut(OTHER).daemon().plug_in()?;
        c.healthy(&[VOTER, OTHER])?;
        entry::has_always_answered(&visitor, began).context("the return")?;
        ensure!(entry::holders(c.lab(), address)? == [VOTER], "the address has gone back at once");
        Ok(())
    })
}
