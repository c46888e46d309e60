//! Detects that the configuration leads to other addresses than at the start: the host has got its
//! first private address, or a configured name has a new one in place of one that is gone.
//!
//! The daemon then exits and its service manager restarts it, which does not interrupt containers
//! or requests. The core decides about the change of an automatic address.

use crate::{Addresses, Host};

/// Remembers the new addresses that the previous check found.
#[derive(Debug, Default)]
pub struct AddressWatcher(Option<Addresses>);

impl AddressWatcher {
    /// Returns the new address once two consecutive checks agree on it. Returns `None` while the
    /// host has no usable address.
    pub fn check(&mut self, host: &Host, used: Option<&Addresses>) -> Option<String> {
        let is_lost = !used.is_some_and(Addresses::are_assigned);
        let found = if is_lost { host.resolve().ok() } else { None };
        self.record(found, used)
    }

    fn record(&mut self, found: Option<Addresses>, used: Option<&Addresses>) -> Option<String> {
        let other = found.filter(|found| used != Some(found));
        let before = std::mem::replace(&mut self.0, other);
        let agreed = self.0.as_ref().filter(|other| before.as_ref() == Some(*other));
        agreed.map(|agreed| agreed.public_peer.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::address::resolve;

    fn at(host: &str) -> Addresses {
        resolve(&format!("{host}:7000"), &format!("{host}:7001"), "", None).unwrap()
    }

    #[test]
    fn a_host_has_moved_once_two_checks_agree() {
        let old = at("192.0.2.1");
        let new = at("192.0.2.2");
        let mut moved = AddressWatcher::default();
        assert_eq!(moved.record(Some(new.clone()), Some(&old)), None);
        assert_eq!(moved.record(None, Some(&old)), None, "the address went again");
        assert_eq!(moved.record(Some(new.clone()), Some(&old)), None);
        assert_eq!(moved.record(Some(new), Some(&old)).as_deref(), Some("192.0.2.2:7001"));
    }

    #[test]
    fn an_address_that_the_host_still_has_is_kept() {
        assert!(at("127.0.0.1").are_assigned());
        assert!(!at("192.0.2.1").are_assigned());
    }
}
