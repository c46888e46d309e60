//! The limit on the number of retired proxies.

use crate::messages::Pid;
use std::cmp::Reverse;
use std::time::Duration;

/// Each upgrade can leave one behind, for as long as a client keeps its connection.
pub const RETIRED_MAX: usize = 4;

/// A proxy that only finishes its connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetiredProxy {
    pub pid: Pid,
    pub version: String,
    pub connections: u64,
    pub retired_for: Duration,
}

/// Removes and returns the proxies that must stop. The others are left with the oldest first.
pub fn surplus(retired: &mut Vec<RetiredProxy>) -> Vec<RetiredProxy> {
    retired.sort_by_key(|proxy| Reverse(proxy.retired_for));
    // One without a connection exits by itself, and must not cost another its place.
    retired.retain(|proxy| proxy.connections > 0);
    retired.drain(..retired.len().saturating_sub(RETIRED_MAX)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fifth_with_connections_stops_the_oldest() {
        let stopped = |proxies: &[(u32, u64)]| -> Vec<u32> {
            let proxy = |&(age, connections): &(u32, u64)| RetiredProxy {
                pid: Pid(age),
                version: String::new(),
                connections,
                retired_for: Duration::from_secs(age.into()),
            };
            let mut retired = proxies.iter().map(proxy).collect();
            surplus(&mut retired).iter().map(|proxy| proxy.pid.0).collect()
        };
        assert_eq!(stopped(&[(2, 1), (5, 1), (1, 1), (4, 1), (3, 1)]), [5]);
        assert_eq!(stopped(&[(2, 1), (5, 1), (1, 0), (4, 1), (3, 1)]), [0; 0]);
    }
}
