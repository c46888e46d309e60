//! DNS for containers, as a pure core.
//!
//! Builds zones from the replicated state, turns query bytes into answer bytes, and holds the
//! forwarding policy for external names. It opens no sockets: the driver calls [`respond`] for each
//! message and performs the [`Effect`]s of [`DnsCore`].
//!
//! Tested in `tests/dns/`.

#![forbid(unsafe_code)]

mod core;
mod effect;
mod explain;
mod forward;
mod from_state;
mod input;
mod listeners;
mod lookup;
mod name;
mod parse;
mod rate_limit;
mod respond;
mod settings;
mod shuffle;
mod tlds;
mod view;
mod zone_input;
mod zones;

pub use crate::core::DnsCore;
pub use effect::Effect;
pub use explain::{Explanation, explain};
pub use forward::{
    Cache, CacheKey, Query, Reply, ReplyError, UnusableUpstream, UpstreamHealth, UpstreamOrder,
    check_upstream,
};
pub use input::Input;
pub use lookup::{Answer, Question, answer, kind};
pub use name::QueryName;
pub use parse::{Request, rcode};
pub use rate_limit::{
    CONNECTIONS_PER_SOURCE, ConcurrencyLimiter, FORWARDS_PER_NODE, FORWARDS_PER_SOURCE, RateLimiter,
};
pub use respond::{Response, Transport, respond, respond_locally};
pub use settings::Settings;
pub use shuffle::RecordShuffler;
pub use view::Target;
pub use zone_input::{Attachment, ContainerEntry, NamedPort, ServiceEntry, ZoneInput};
pub use zones::{Client, Zones};
