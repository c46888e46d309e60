//! DNS for containers, as a pure core.
//!
//! Builds zones from the replicated state, turns query bytes into answer bytes, and holds the
//! forwarding policy for external names. It opens no sockets: the driver calls [`respond`] for each
//! message and performs the [`Effect`]s of [`DnsCore`].
//!
//! Tested in `tests/dns/`.

#![forbid(unsafe_code)]

mod answer;
mod core;
mod describe;
mod desired;
mod dice;
mod effect;
mod forward;
mod input;
mod limits;
mod listeners;
mod message;
mod name;
mod respond;
mod settings;
mod tell;
mod tlds;
mod view;
mod zones;

pub use crate::core::DnsCore;
pub use answer::{Answer, Question, answer, kind};
pub use describe::{Attachment, ContainerEntry, Description, PortName, ServiceEntry};
pub use dice::Dice;
pub use effect::Effect;
pub use forward::{Cache, CacheKey, Chain, Health, Query, Rejected, Reply, Unfit, Verdict, usable};
pub use input::Input;
pub use limits::{CONNECTIONS_PER_SOURCE, FORWARDS_PER_NODE, FORWARDS_PER_SOURCE, InFlight, Rates};
pub use message::{Request, rcode};
pub use name::QueryName;
pub use respond::{Response, Transport, respond, respond_alone};
pub use settings::Settings;
pub use tell::{Told, tell};
pub use view::Target;
pub use zones::{Source, Zones};
