//! The tools of all decoders: cursors and diagnostics, schemas, scalars and units, and the hints
//! for unknown keys.

pub(crate) mod context;
pub(crate) mod extension_keys;
mod scalar;
pub(crate) mod schema;
pub(crate) mod suggest;
pub(crate) mod units;
