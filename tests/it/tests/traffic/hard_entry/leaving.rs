//! A holder that is removed or fenced gives the address up.

use anyhow::{Context, Result, ensure};
use jaco_it::traffic::entry;
use jaco_it::{Runbook, with_cluster};

#[test]
fn a_removed_holder_hands_the_address_over() -> Result<()> {
    with_cluster("entry-removal", 3, 3, |c| {
        let address = entry::address(c.lab());
        entry::serve_at(c.node(0), address)?;
        entry::move_to(c, address, 2)?;
        let visitor = entry::visit(&c.lab().add_outsider()?, address)?;
        c.remove(2, 0)?;
        ensure!(!c.node(2).host().has_address(address)?, "the removed node has the address");
        entry::await_holder(c.lab(), address, |holder| holder != 2)?;
        entry::await_answers(&visitor)
    })
}

/// Each side of the partition has a leader, which names a holder of its own.
#[test]
fn a_holder_that_a_rescue_has_fenced_drops_the_address() -> Result<()> {
    with_cluster("entry-fence", 3, 0, |c| {
        c.form("home", 3)?;
        let address = entry::address(c.lab());
        entry::serve_at(c.node(0), address)?;
        entry::move_to(c, address, 2)?;
        let visitor = entry::visit(&c.lab().add_outsider()?, address)?;
        c.caught_up(&[0, 1, 2])?;
        c.lab().isolate("node-1")?;
        c.leader(&[1, 2])?;
        Runbook::new()?.shell(c, 0, "jaco cluster recover --confirm home")?.exits(0)?;
        // With a change that the survivor lacks, the others do not join it by themselves.
        c.node(1).ok(&["network", "create", "on-the-old-side"])?;
        c.lab().heal()?;
        c.supervise("the survivor as the only holder", |c| {
            Ok((entry::holders(c.lab(), address)? == [0]).then_some(()))
        })?;
        entry::await_answers(&visitor).context("after the rescue")
    })
}
