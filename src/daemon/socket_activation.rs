//! systemd socket activation (sd_listen_fds(3)): sockets from socket units, and those that the
//! previous daemon left in the file descriptor store. While no daemon runs, connections queue in
//! the kernel.

use crate::{sd_notify, sys};
use jaco_ingress_core::{ListenKey, ListenKind};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixListener;

/// A sanity limit, far above any real number of sockets.
const SOCKETS_MAX: usize = 256;

/// Inherited sockets that are not in use yet.
#[derive(Debug, Default)]
pub(crate) struct InheritedSockets {
    /// The local API socket.
    pub(crate) api: Option<UnixListener>,
    /// HTTP and HTTPS listeners.
    pub(crate) ingress: Vec<(ListenKey, TcpListener)>,
}

impl InheritedSockets {
    /// Takes ownership of the inherited descriptors. Must be called at most once.
    pub(crate) fn take() -> InheritedSockets {
        let number = |name| std::env::var(name).ok()?.parse::<usize>().ok();
        let is_ours = number("LISTEN_PID") == usize::try_from(std::process::id()).ok();
        let Some(count) = number("LISTEN_FDS").filter(|_| is_ours) else {
            return InheritedSockets::default();
        };
        let names = std::env::var("LISTEN_FDNAMES").unwrap_or_default();
        let mut names = names.split(':').map(str::to_owned);
        let mut inherited = InheritedSockets::default();
        for fd in sys::listen_fds(count.min(SOCKETS_MAX)) {
            let name = names.next().unwrap_or_default();
            if let Some(fd) = fd {
                inherited.classify(&name, fd);
            }
        }
        inherited
    }

    fn classify(&mut self, name: &str, fd: OwnedFd) {
        let family = rustix::net::getsockname(&fd).map(|address| address.address_family());
        if family == Ok(rustix::net::AddressFamily::UNIX) {
            let listener = UnixListener::from(fd);
            self.api.get_or_insert(listener);
            return;
        }
        let listener = TcpListener::from(fd);
        match (kind(name), listener.local_addr()) {
            (Some(kind), Ok(address)) => self.ingress.push((ListenKey { kind, address }, listener)),
            _ => tracing::warn!(name, "ignoring an unknown inherited socket"),
        }
    }

    /// Closes unwanted ingress sockets, on which connections would otherwise queue forever.
    pub(crate) fn retain_ingress(&mut self, wanted: impl Fn(&ListenKey) -> bool) {
        self.ingress.retain(|(key, _)| {
            let stays = wanted(key);
            if !stays {
                sd_notify::remove_socket(&name(*key));
            }
            stays
        });
    }
}

/// Derives a socket's purpose from its name, set by `FileDescriptorName=` or by [`name`].
fn kind(name: &str) -> Option<ListenKind> {
    match name.split('@').next() {
        Some("http") => Some(ListenKind::Http),
        Some("https") => Some(ListenKind::Https),
        _ => None,
    }
}

/// Returns a socket's name in the store. Colons are replaced, because they separate the names.
pub(crate) fn name(key: ListenKey) -> String {
    let kind = match key.kind {
        ListenKind::Http => "http",
        ListenKind::Https => "https",
        ListenKind::Port(_) => "port",
    };
    format!("{kind}@{}", key.address).replace(':', "_")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(kind: ListenKind, address: &str) -> ListenKey {
        ListenKey { kind, address: address.parse().unwrap() }
    }

    #[test]
    fn the_name_encodes_the_socket_kind() {
        for (key, wanted) in [
            (key(ListenKind::Http, "0.0.0.0:80"), "http@0.0.0.0_80"),
            (key(ListenKind::Https, "[::]:443"), "https@[__]_443"),
        ] {
            assert_eq!(name(key), wanted);
            assert_eq!(kind(wanted), Some(key.kind));
        }
        assert_eq!(kind("https"), Some(ListenKind::Https));
        assert_eq!(kind("jaco.socket"), None);
        assert_eq!(kind(""), None);
    }

    #[test]
    fn sockets_are_sorted_by_family_and_name() {
        let dir = tempfile::tempdir().unwrap();
        let tcp = || TcpListener::bind("127.0.0.1:0").unwrap();
        let mut inherited = InheritedSockets::default();
        let (http, https) = (tcp(), tcp());
        let at = http.local_addr().unwrap();
        inherited.classify("http@x", http.into());
        inherited.classify("jaco.socket", UnixListener::bind(dir.path().join("s")).unwrap().into());
        inherited.classify("https", https.into());
        inherited.classify("other", tcp().into());
        assert!(inherited.api.is_some());
        assert_eq!(inherited.ingress.len(), 2);
        inherited.retain_ingress(|key| key.kind == ListenKind::Http);
        assert_eq!(inherited.ingress[0].0, ListenKey { kind: ListenKind::Http, address: at });
        assert_eq!(inherited.ingress.len(), 1);
    }
}
