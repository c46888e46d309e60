//! [`SourceAgent`]: makes the recovery points of a standby, on the node of the primary.
//!
//! The daemon orders one **scan** after the other. A scan compares the files with the standby's index
//! of them, and takes the cheapest way to make the standby current:
//!
//! | the files | the scan | see |
//! |---|---|---|
//! | are unchanged | only advances the standby's time | `plain` |
//! | stay unchanged while they are read | sends a quiescent recovery point | `quiescent` |
//! | keep changing | reads them under a pause, if the daemon allows one | `capture`, `pause` |
//! | belong to a PostgreSQL whose WAL is shipped | leaves them to the WAL | `wal_shipper` |
//! | belong to a PostgreSQL with `sync` | does so too, and at times takes a base backup | `streamed` |
//! | lie beside such a database, as uploads do | sends them in a recovery point of their own | `plain`, `streamed` |
//!
//! A scan begins in `streamed` while the WAL is streamed, and otherwise in `plain`.
//!
//! Each recovery point is made in three steps:
//!
//! 1. **Prepare.** The standby examines its volume copies, so that both sides have the same index.
//! 2. **Send.** The changed blocks go into the standby's journal. Its copies stay as they are.
//! 3. **Seal** the point, once the blocks are known to be of one instant and the WAL that they need
//!    has been sent. Otherwise **abort** it.
//!
//! The standby applies only a sealed journal, so a failure at any step leaves it at its last point.
//! The time in a seal is taken before the files are read, so it never claims a write that they lack.
//!
//! Two kinds of point are not read at one instant. A base backup becomes consistent by replaying its
//! WAL. With `capture: live` or `tar`, the user vouches for the files.

mod capture;
mod connection;
mod host;
mod pause;
mod plain;
mod quiescent;
mod scan;
mod streamed;
mod wal_shipper;

pub use host::{SourceHost, Spool, poll_once};
pub use pause::{MAKE_ROOM_ON_SOURCE, SHORTEN_PAUSE};
pub use wal_shipper::WalShipper;

use connection::Connection;
use jaco_model::{ErrorCode, Fault};
use jaco_refresh::largest_entry;
use jaco_wire::agent::{Answer, BusyFile, Request, ScanOrder, ScanReport, WalState};
use scan::{EarlierScans, Scan};

/// The agent of a source, for the life of one connection to its standby.
#[derive(Debug)]
pub struct SourceAgent<'a, Host> {
    host: &'a Host,
    standby: Connection<'a, Host>,
    shipper: &'a WalShipper<Host>,
    earlier: EarlierScans,
}

impl<'a, Host: SourceHost> SourceAgent<'a, Host> {
    /// Performs scans until the daemon orders no more, or the connection fails. Meanwhile the driver
    /// must keep calling [`WalShipper::ship`].
    pub async fn run(host: &'a Host, shipper: &'a WalShipper<Host>) -> Result<(), Fault> {
        let standby = Connection::greet(host).await?;
        let mut agent = SourceAgent { host, standby, shipper, earlier: EarlierScans::default() };
        while let Answer::Scan(order) = host.call(Request::NextScan).await? {
            let scanned = agent.scan(&order).await;
            let (report, wal) = scanned.map_err(|fault| with_largest_entry(host, fault))?;
            host.call(Request::Wal(wal)).await?;
            host.call(Request::Scanned(report)).await?;
        }
        Ok(())
    }

    async fn scan(&mut self, order: &ScanOrder) -> Result<(ScanReport, WalState), Fault> {
        let mut scan = Scan::begin(self, order).await?;
        let (finding, wal) = match streamed::refresh(self, &mut scan).await? {
            Some(result) => result,
            None => (plain::refresh(self, &mut scan).await?, self.shipper.state()),
        };
        Ok((scan.end(self, finding), wal))
    }
}

/// Adds to the fault of a limit the service and the entry that have the most data.
fn with_largest_entry(host: &impl SourceHost, fault: Fault) -> Fault {
    if fault.code != ErrorCode::LimitExceeded {
        return fault;
    }
    let largest = largest_entry(host.files()).and_then(|path| host::describe(host, &path));
    let Some(BusyFile { part, path }) = largest else { return fault };
    let message = format!(
        "{}; the largest share is {path:?} in {} of the service {}",
        fault.message, part.target, part.service
    );
    Fault { message, ..fault }
}
