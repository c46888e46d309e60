//! The decisions about proxy processes, without I/O (ADR 0075).
//!
//! In the daemon, [`Controller`] adopts or replaces the proxy and keeps its table current. In a
//! proxy, [`Life`] tells when it retires by itself and when it exits. The driver of both is
//! `jaco-proxy`.

#![forbid(unsafe_code)]

mod controller;
mod lifecycle;
mod messages;
mod remaining;
mod retired;
mod sockets;
mod unit;

pub use controller::{Controller, Step};
pub use lifecycle::{DaemonId, LAST_REQUESTS, Life, SILENCE_MAX};
pub use messages::{FlowRecord, Hello, Pid, Request, Status, Stop};
pub use remaining::Remaining;
pub use retired::{RETIRED_MAX, RetiredProxy, surplus};
pub use sockets::{SocketKey, is_published};
pub use unit::{StopDetector, UnitState};
