//! Checks that the command line pauses only through its waiter, so that all waits behave alike.

/// The ends of the paths that may sleep, each with its number of sleeps. Apart from the waiter,
/// they time a request, a pipe, a listener or a signal.
const ALLOWED: [(&str, usize); 11] = [
    ("/wait/waiter.rs", 2),
    ("/client.rs", 2),
    ("/client/duplex.rs", 1),
    ("/client/exchange.rs", 1),
    ("/client/tunnel.rs", 1),
    ("/exec/attached.rs", 1),
    ("/port_forward.rs", 1),
    ("/port_forward/listeners.rs", 1),
    ("/stdio.rs", 1),
    ("/ui/proxy.rs", 1),
    ("/upload_checks.rs", 1),
];

const SLEEPS: [&str; 5] = ["sleep(", "sleep_until(", "interval(", "interval_at(", "park_timeout("];

/// Returns the violation in the file at this path below the root, starting with `:`.
pub(super) fn violation(path: &str, text: &str) -> Option<String> {
    if !path.starts_with("src/cli/") && !path.starts_with("src/host/") {
        return None;
    }
    let allowed = ALLOWED.iter().find(|(end, _)| path.ends_with(end));
    let allowed = allowed.map_or(0, |(_, count)| *count);
    let found: usize = SLEEPS.iter().map(|call| text.matches(call).count()).sum();
    (found > allowed).then(|| ": a new sleep: pause with wait::Waiter".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_sleep_in_the_command_line_is_found() {
        let sleep = "sleep(PAUSE).await;";
        assert!(violation("src/cli/verbs/deploy/scale.rs", sleep).is_some());
        assert!(violation("src/cli/connect/stdio.rs", sleep).is_none());
        assert!(violation("src/cli/connect/stdio.rs", &sleep.repeat(2)).is_some());
        assert!(violation("src/daemon/lib.rs", sleep).is_none());
    }
}
