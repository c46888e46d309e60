//! Runs a proxy with its clients and services on one thread, whose time passes only while all wait.
//!
//! A busy machine then slows a test down, but changes no duration that the test or the proxy sees.

use crate::support::Proxy;
use jaco_ingress::{Config, DriverHandle};
use jaco_kit::Clock;
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::task::LocalSet;

const TICK: Duration = Duration::from_millis(1);

pub(crate) fn run<T>(test: impl Future<Output = T>) -> T {
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    runtime.spawn(tick());
    LocalSet::new().block_on(&runtime, test)
}

/// An idle runtime jumps to its next timer, even past bytes that are on their way through a socket.
#[expect(clippy::disallowed_methods, reason = "the kernel's timers and other threads must keep up")]
async fn tick() {
    loop {
        tokio::time::sleep(TICK).await;
        std::thread::sleep(TICK);
    }
}

/// Like [`Proxy::start`], inside [`run`].
pub(crate) fn proxy(adjust: impl FnOnce(&mut Config)) -> Proxy {
    let mut config = Config { workers: 1, ..Config::new(Clock::new()) };
    adjust(&mut config);
    Proxy::listen(DriverHandle::spawn_local(config).unwrap())
}
