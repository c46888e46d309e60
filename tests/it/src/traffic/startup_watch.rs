//! Checks that no container runs on a booting host before the firewall is installed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use jaco_lab::Host;

use crate::pause::pause;
use crate::run::Run;

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A background thread that polls one host.
#[derive(Debug)]
pub struct StartupWatch {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Result<()>>,
}

impl StartupWatch {
    #[must_use]
    pub fn watch(host: &Host) -> StartupWatch {
        let stop = Arc::new(AtomicBool::new(false));
        let (stopped, host) = (Arc::clone(&stop), host.clone());
        let thread = thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                poll(&host)?;
                pause(POLL_INTERVAL);
            }
            poll(&host)
        });
        StartupWatch { stop, thread }
    }

    /// Stops polling.
    ///
    /// # Errors
    /// Fails if a container ran while the firewall table was missing.
    pub fn finish(self) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the startup watch panicked"))?
    }
}

/// Lists containers before reading the table. In the opposite order, a table installed between the
/// two reads would cause a false alarm.
fn poll(host: &Host) -> Result<()> {
    let running = host.engine().get("/containers/json").unwrap_or_default();
    let running = running.as_array().map_or(0, Vec::len);
    if running == 0 {
        return Ok(());
    }
    let chain = ["list", "chain", "inet", "jaco", "forward"];
    let shown = Run::of(host.command("nft").args(chain))?;
    ensure!(
        shown.code == Some(0),
        "{running} containers run on {} without a firewall",
        host.name()
    );
    Ok(())
}
