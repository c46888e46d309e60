//! The flag `--at`, which names a backup by its id or by a time.

use crate::Failure;
use crate::connect::client::Client;
use crate::time::{now, parse_time_flag};
use jaco_endpoints::GetCluster;
use jaco_endpoints::view::ClusterView;
use jaco_manifest::parse_duration;
use jaco_model::{WallMs, level};

/// A shorter word that is also a time, such as `30d`, is no id.
const SHORT_ID_DIGITS: usize = 8;

/// The meanings of `--at`. Unix seconds have both.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct At {
    /// The beginning of a backup's id.
    pub(crate) id: Option<String>,
    /// Milliseconds since 1970.
    pub(crate) time: Option<u64>,
    /// True if `time` is known to be cluster time, and so was not read from a service's clock.
    pub(crate) is_cluster_time: bool,
}

impl At {
    /// An age counts back from the cluster's present time, because this machine's clock may be wrong.
    /// It becomes a time once, so that it means the same in a plan, after a question and in a retry.
    pub(crate) fn resolve(client: &Client, flag: Option<&str>) -> Result<At, Failure> {
        let Some(text) = flag else { return Ok(At::default()) };
        if parse_duration(text).is_some()
            && let Some(cluster_now) = cluster_time(&client.call(GetCluster {})?)
        {
            return Ok(At { is_cluster_time: true, ..parse_at(text, cluster_now)? });
        }
        parse_at(text, now())
    }
}

/// Returns `None` if some node might not understand a request in cluster time.
fn cluster_time(cluster: &ClusterView) -> Option<u64> {
    let level = cluster.features.as_ref()?.level;
    if level < level::CLUSTER_TIMES {
        return None;
    }
    Some(WallMs::parse_rfc3339(cluster.time.as_deref()?)?.0)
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

/// Rejects a `--target` of `cp` or `run` that would have no effect.
pub(crate) fn check_target(target: Option<&str>, at: Option<&str>) -> Result<(), Failure> {
    if target.is_some() && at.is_none() {
        return Err(Failure::usage("--target needs --at"));
    }
    Ok(())
}

fn parse_at(text: &str, now: u64) -> Result<At, Failure> {
    let is_hex = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = Some(text.to_ascii_lowercase());
    match parse_time_flag("--at", Some(text), now) {
        Ok(time) if is_hex && text.len() >= SHORT_ID_DIGITS => Ok(At { id, time, ..At::default() }),
        Ok(time) => Ok(At { id: None, time, ..At::default() }),
        Err(_) if is_hex => Ok(At { id, time: None, ..At::default() }),
        Err(failure) => Err(failure),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn at_is_an_id_or_a_time_or_both() {
        let at = |text| parse_at(text, 10_000_000).ok();
        let time = |time| Some(At { id: None, time: Some(time), ..At::default() });
        assert_eq!(at("1h"), time(6_400_000));
        assert_eq!(at("1970-01-01T00:01"), time(60_000));
        assert_eq!(
            at("AB12cd"),
            Some(At { id: Some("ab12cd".to_owned()), time: None, ..At::default() })
        );
        let both = At {
            id: Some("1769860800".to_owned()),
            time: Some(1_769_860_800_000),
            ..At::default()
        };
        assert_eq!(at("1769860800"), Some(both));
        assert_eq!(at("30d"), time(0));
        assert_eq!((at("yesterday"), at("")), (None, None));
    }
}
