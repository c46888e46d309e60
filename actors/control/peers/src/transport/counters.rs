//! Event counters of the peer transport.

use std::sync::atomic::{AtomicU64, Ordering};

macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident),+ $(,)?) => {
        /// Events since the start of the transport.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Counters {
            $($(#[$doc])* pub $name: u64),+
        }

        /// The live, atomic form of [`Counters`].
        #[derive(Debug, Default)]
        pub(super) struct AtomicCounters {
            $(pub(super) $name: AtomicU64),+
        }

        impl AtomicCounters {
            pub(super) fn snapshot(&self) -> Counters {
                Counters { $($name: self.$name.load(Ordering::Relaxed)),+ }
            }
        }
    };
}

counters! {
    /// Incoming connections accepted.
    accepted,
    /// Connections closed immediately because of the handshake limit.
    over_handshake_limit,
    /// Incoming connections that failed before they were authenticated.
    refused_handshakes,
    /// Authenticated connections whose hello was rejected.
    refused_hellos,
    /// Connections that this member opened.
    dialled,
    /// Connections that this member could not open.
    failed_dials,
    /// Connections closed for a malformed, oversized or unexpected frame.
    broken_frames,
    /// Protocol violations, such as a wrong sender, recipient or message type.
    violations,
    /// Raft messages dropped, since the queue was full, the connection broke or the member is
    /// unknown.
    dropped_messages,
    /// Snapshots sent and installed by the receiver.
    snapshots_sent,
}

pub(super) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}
