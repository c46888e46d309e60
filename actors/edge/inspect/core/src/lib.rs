//! Fourteen days of use: of a node, of the services on it, and of the routes that it serves.
//!
//! A daemon passes a [`Reading`] of its counters to its [`UsageStore`] at each step. The node that
//! answers a request asks every node for an [`Excerpt`] of a [`Window`], and [`merge`] makes one
//! view of them. ADR 0068 has the reasons.

#![forbid(unsafe_code)]

mod block;
mod excerpt;
mod merge;
mod reading;
mod record;
mod requests;
mod ring;
mod sample;
mod series;
mod settings;
mod store;
mod window;

pub use excerpt::{Excerpt, ExcerptRequest};
pub use merge::merge;
pub use reading::{ContainerReading, CpuTicks, Reading, RouteKey, ServiceKey, Space};
pub use requests::Requests;
pub use ring::RingFile;
pub use settings::{LATENCY_BOUNDS_MICROS, MINUTES_MAX, ROUTES_MAX, SERVICES_MAX, STEP_MS, Tier};
pub use store::{UsageStore, pause_ms};
pub use window::Window;
