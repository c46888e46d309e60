//! Notices that this host has another address than the one that the daemon listens on.
//!
//! A daemon that starts again finds everything anew, and costs no container and no request. So it
//! ends, and its service manager does the rest. While the host keeps the address in use it stays:
//! another interface, such as that of a VPN, is no reason to move.

use crate::daemon::address::{Addresses, preferred, resolve};
use crate::daemon::config::Config;
use std::time::Duration;

/// Between two looks.
pub(super) const LOOK_EVERY: Duration = Duration::from_secs(3);

/// What the last look found instead of the addresses in use.
#[derive(Debug, Default)]
pub(super) struct Moved(Option<Addresses>);

impl Moved {
    /// Looks once; gives the new address once two looks agree on it. While the host has none there is
    /// nothing better to listen on.
    pub(super) fn look(&mut self, config: &Config, used: Option<&Addresses>) -> Option<String> {
        let keys = (&config.listen_addr, &config.cluster_addr, &config.advertise_addr);
        let is_lost = !used.is_some_and(Addresses::are_here);
        self.note(
            is_lost
                .then(|| resolve(keys.0, keys.1, keys.2, preferred(&config.data_dir)).ok())
                .flatten(),
            used,
        )
    }

    fn note(&mut self, found: Option<Addresses>, used: Option<&Addresses>) -> Option<String> {
        let other = found.filter(|found| used != Some(found));
        let before = std::mem::replace(&mut self.0, other);
        let agreed = self.0.as_ref().filter(|other| before.as_ref() == Some(*other));
        agreed.map(|agreed| agreed.public_peer.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: &str) -> Addresses {
        resolve(&format!("{host}:7000"), &format!("{host}:7001"), "", None).unwrap()
    }

    #[test]
    fn a_host_has_moved_once_two_looks_agree() {
        let (old, new) = (at("192.0.2.1"), at("192.0.2.2"));
        let mut moved = Moved::default();
        assert_eq!(moved.note(Some(new.clone()), Some(&old)), None);
        assert_eq!(moved.note(None, Some(&old)), None, "the address went again");
        assert_eq!(moved.note(Some(new.clone()), Some(&old)), None);
        assert_eq!(moved.note(Some(new), Some(&old)).as_deref(), Some("192.0.2.2:7001"));
    }

    #[test]
    fn an_address_that_the_host_still_has_is_kept() {
        assert!(at("127.0.0.1").are_here());
        assert!(!at("192.0.2.1").are_here());
    }
}
