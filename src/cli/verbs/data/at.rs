//! The flag `--at`, which names a backup by its id or by a time.

use crate::Failure;
use crate::time::{now, parse_time_flag};

/// A shorter word that is also a time, such as `30d`, is no id.
const SHORT_ID_DIGITS: usize = 8;

/// The meanings of `--at`. Unix seconds have both.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct At {
    /// The beginning of a backup's id.
    pub(crate) id: Option<String>,
    /// Milliseconds since 1970.
    pub(crate) time: Option<u64>,
}

impl At {
    pub(crate) fn parse(flag: Option<&str>) -> Result<At, Failure> {
        match flag {
            Some(text) => parse_at(text, now()),
            None => Ok(At::default()),
        }
    }
}

/// Returns the flag by which `cp` or `run` gets earlier data instead of that in use, if any.
pub(crate) fn flag_of_past(
    copy: Option<u32>,
    at: Option<&str>,
) -> Result<Option<&'static str>, Failure> {
    match (copy, at) {
        (Some(_), Some(_)) => Err(Failure::usage("--copy and --at exclude each other")),
        (Some(_), None) => Ok(Some("--copy")),
        (None, Some(_)) => Ok(Some("--at")),
        (None, None) => Ok(None),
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
