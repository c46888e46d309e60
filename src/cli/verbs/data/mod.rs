//! The verbs for the data of services: `jaco volume`, with `move` and `promote`, and `jaco cp`.

pub(crate) mod at;
pub(crate) mod cp;
pub(crate) mod volume;
