//! A site with `standby: sync` at the top level loses its host, under commits and uploads.
//!
//! The database must keep every acknowledged commit. The uploads are copied asynchronously, so they
//! must be there up to the time that `status` gave for them.

use std::time::Duration;

use anyhow::{Context, Result};
use jaco_it::data::standbys;
use jaco_it::data::sync::uploads::{UPLOAD_EVERY, has_uploads, open_site};
use jaco_it::data::sync::{self, HOLDER, Loss, THIRD, with_three_nodes};
use jaco_it::{jaco_binary, now};
use jaco_lab::{Visitor, until};

/// The least number of uploads that the standby must have.
const UPLOADS_MIN: usize = 3;

/// This many writes in a row use each connection of the site's pool several times.
const STEADY_WRITES: usize = 50;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn a_site_in_sync_keeps_its_commits_and_copied_uploads() -> Result<()> {
    with_three_nodes(&jaco_binary()?, "sync-uploads", |c| {
        let bank = open_site(c)?;
        let began = now();
        let proxy = c.node(THIRD).host();
        let visitor = Visitor::writing(proxy, proxy.address().into(), REQUEST_TIMEOUT)?;
        let uploads = until("some uploads", standbys::TIMEOUT, || {
            let mut writes = visitor.successes_since(began);
            writes.retain(|write| write.number % UPLOAD_EVERY == 0);
            Ok((writes.len() >= UPLOADS_MIN).then_some(writes))
        })?;
        sync::await_entry(c)?;
        // A quick takeover needs uploads that are at most ten seconds old. At the entry they are as
        // old as the base backup before it, which may take longer, so the refresh must come after it.
        standbys::await_refresh(c.node(THIRD), &bank)?;

        Loss::PowerCut.inflict(c, &bank).context("the takeover")?.check()?;
        visitor.await_steady(now(), STEADY_WRITES).context("the site after the takeover")?;
        let acknowledged = visitor.successes_since(began);
        drop(visitor);
        bank.ledger(c.node(HOLDER), "db")?.verify(&acknowledged)?;
        has_uploads(c.node(HOLDER), &bank, &uploads)
    })
}
