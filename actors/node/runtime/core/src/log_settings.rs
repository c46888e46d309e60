//! The cluster's limits for kept logs.

use jaco_manifest::parse_duration;
use jaco_model::{ByteSize, Millis};
use jaco_state::State;
use std::collections::BTreeMap;

/// The values of `logs.max_age` and `logs.max_size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// The age at which a kept log is removed. With 0, none is kept.
    pub max_age: Millis,
    /// The most that the kept logs of one node take on its disk. With 0, none is kept.
    pub max_bytes: u64,
}

impl Default for LogSettings {
    fn default() -> LogSettings {
        LogSettings { max_age: Millis::secs(14 * 24 * 3_600), max_bytes: 1_000_000_000 }
    }
}

impl LogSettings {
    /// Returns the defaults for a state without a cluster.
    pub fn of(state: &State) -> LogSettings {
        let cluster = state.cluster.as_ref();
        cluster.map(|cluster| LogSettings::parse(&cluster.settings)).unwrap_or_default()
    }

    /// The API has validated the values with the same parsers.
    fn parse(settings: &BTreeMap<String, String>) -> LogSettings {
        let text = |key: &str| settings.get(key).map(String::as_str);
        let default = LogSettings::default();
        let max_size = text("logs.max_size").and_then(ByteSize::parse);
        LogSettings {
            max_age: text("logs.max_age").and_then(parse_duration).unwrap_or(default.max_age),
            max_bytes: max_size.map_or(default.max_bytes, |size| size.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(pairs: &[(&str, &str)]) -> LogSettings {
        let owned = pairs.iter().map(|&(key, value)| (key.to_owned(), value.to_owned()));
        LogSettings::parse(&owned.collect())
    }

    #[test]
    fn limits_have_the_units_and_defaults_of_the_configuration() {
        assert_eq!(parse(&[("logs.max_age", "14d"), ("logs.max_size", "1GB")]), parse(&[]));
        let settings = parse(&[("logs.max_age", "0"), ("logs.max_size", "2MiB")]);
        assert_eq!((settings.max_age, settings.max_bytes), (Millis(0), 2 << 20));
    }
}
