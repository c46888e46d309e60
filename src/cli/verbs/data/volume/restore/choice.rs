//! The flags that choose the backup of a restore or an export.

use crate::Failure;
use crate::time::{now, parse_time_flag};

/// A shorter word that is also a time, such as `30d`, is no id.
const SHORT_ID_DIGITS: usize = 8;

/// `--at` and `--target`. Without them, the newest backup in the service's own target is chosen.
#[derive(Clone, Copy, Debug)]
pub(in crate::verbs::data::volume) struct Choice<'a> {
    pub(in crate::verbs::data::volume) at: Option<&'a str>,
    pub(in crate::verbs::data::volume) target: Option<&'a str>,
}

/// The meanings of `--at`. Unix seconds have both.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::verbs::data::volume) struct At {
    /// The beginning of a backup's id.
    pub(in crate::verbs::data::volume) id: Option<String>,
    /// Milliseconds since 1970.
    pub(in crate::verbs::data::volume) time: Option<u64>,
}

impl Choice<'_> {
    pub(in crate::verbs::data::volume) fn parse_at(self) -> Result<At, Failure> {
        match self.at {
            Some(text) => parse_at(text, now()),
            None => Ok(At::default()),
        }
    }
}

fn parse_at(text: &str, now: u64) -> Result<At, Failure> {
    let is_hex = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = Some(text.to_ascii_lowercase());
    match parse_time_flag("--at", Some(text), now) {
        Ok(time) if is_hex && text.len() >= SHORT_ID_DIGITS => Ok(At { id, time }),
        Ok(time) => Ok(At { id: None, time }),
        Err(_) if is_hex => Ok(At { id, time: None }),
        Err(failure) => Err(failure),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_is_an_id_or_a_time_or_both() {
        let at = |text| parse_at(text, 10_000_000).ok();
        let time = |time| Some(At { id: None, time: Some(time) });
        assert_eq!(at("1h"), time(6_400_000));
        assert_eq!(at("1970-01-01T00:01"), time(60_000));
        assert_eq!(at("AB12cd"), Some(At { id: Some("ab12cd".to_owned()), time: None }));
        let both = At { id: Some("1769860800".to_owned()), time: Some(1_769_860_800_000) };
        assert_eq!(at("1769860800"), Some(both));
        assert_eq!(at("30d"), time(0));
        assert_eq!((at("yesterday"), at("")), (None, None));
    }
}
