//! The advice for a host that is itself an unprivileged container.

use super::Check;

pub(super) const NEEDS: &str = "this host is an unprivileged container, which needs nesting, keyctl \
                                and control groups of its own";

/// Names what such a host cannot do. Other checks try what it must be able to do.
pub(super) fn check() -> Option<Check> {
    if !jaco_kit::is_in_user_namespace() {
        return None;
    }
    let hint = "it cannot restore device files, and services on other nodes see its containers \
                under other addresses than their names have";
    let check = Check::ok("user_namespace", "this host is an unprivileged container");
    Some(Check { hint: Some(hint.to_owned()), ..check })
}
