//! Startup of a node that is fenced or whose data is unusable: the error and advice that users see.

use super::{Daemon, requests};
use crate::daemon::node_files::Fence;
use crate::daemon::{boot, init, logging, single_node_recovery};
use jaco_api::Membership;
use jaco_model::{ErrorCode, Fault};

impl Daemon {
    /// Reports that the node is fenced, without serving its state. A log restored from an old copy
    /// needs no investigation, so in that case the node rejoins automatically.
    pub(super) fn report_fenced(&self, fence: Fence) {
        let (code, index, message, hint) = match fence {
            Fence::Diverged(index) => (
                ErrorCode::StateDivergence,
                index,
                "this node's state differs from the majority's",
                "jaco node rejoin",
            ),
            Fence::OldCopy(index) => (
                ErrorCode::StorageFailed,
                index,
                "this node's log is an older copy that lacks acknowledged entries",
                "wait: the node rejoins automatically",
            ),
        };
        tracing::error!(index, reason = message, "this node is fenced");
        let fault = Fault::new(code, format!("{message} at index {index}"))
            .with("host", init::node_name(&self.config))
            .with("index", index)
            .with("hint", hint);
        self.channels.membership.send_replace(Membership::Failed(fault));
        if code == ErrorCode::StorageFailed {
            actix::spawn(requests::rejoin_until_done(self.requests.clone()));
        }
    }

    /// Returns an error with recovery advice if the unusable data can be recovered: from peers,
    /// from a snapshot, or by a newer version.
    pub(super) fn recovery_advice(&self, error: &boot::Error) -> Option<Fault> {
        let boot::Error::Store(error) = error else { return None };
        let text = logging::chain(error);
        let host = init::node_name(&self.config);
        if let jaco_raft::Error::NeedsNewer { found, .. } = error {
            let fault = Fault::new(ErrorCode::VersionSkew, text)
                .with("host", host)
                .with("have", crate::version::VERSION)
                .with("need", format!("a version that reads format {found}"))
                .with("hint", "install the newer version again; nothing was changed");
            return Some(fault);
        }
        if !is_corrupt(error) {
            return None;
        }
        let fault = |text| {
            let fault = Fault::new(ErrorCode::StorageFailed, text).with("host", host);
            fault.with("hint", "jaco node rejoin")
        };
        if boot::known_peers(&self.config, "").len() > 1 {
            return Some(fault(text));
        }
        // `jaco up` exits on the first error, so the user could not run a rejoin there.
        let is_single =
            self.options.opens_ports && single_node_recovery::is_single_node(&self.config);
        let at = single_node_recovery::newest_snapshot(&self.config).filter(|_| is_single)?;
        let message = format!(
            "{text}; `jaco node rejoin` restores the state of {at}: later changes are lost, and \
             containers created since then are removed"
        );
        Some(fault(message).with("snapshot_at", at))
    }
}

/// Returns true if the stored data is corrupt or incomplete.
pub(super) fn is_corrupt(error: &jaco_raft::Error) -> bool {
    use jaco_raft::Error;
    matches!(error, Error::StorageCorrupt { .. } | Error::StorageIncomplete { .. })
}
