//! Exclusive use of single paths, so that long work on one delays no work on another.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use tokio::sync::watch;

/// The paths that are in use.
#[derive(Clone, Default)]
pub(crate) struct Claims(watch::Sender<BTreeSet<PathBuf>>);

/// Keeps a path in use until it is dropped. Blocking work must own it, because that work goes on
/// when its caller is cancelled.
pub(crate) struct Claim {
    claims: Claims,
    pub(crate) path: PathBuf,
}

impl Claims {
    /// Waits until the path is free, and claims it.
    pub(crate) async fn claim(&self, path: &Path) -> Claim {
        let mut changes = self.0.subscribe();
        while !self.0.send_if_modified(|paths| paths.insert(path.to_owned())) {
            // The sender is still there.
            let _ = changes.changed().await;
        }
        Claim { claims: self.clone(), path: path.to_owned() }
    }

    pub(crate) fn paths(&self) -> BTreeSet<PathBuf> {
        self.0.borrow().clone()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.claims.0.send_modify(|paths| _ = paths.remove(&self.path));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_claim_delays_only_those_of_its_path() {
        let claims = Claims::default();
        let [one, other] = ["a", "b"].map(Path::new);
        let first = claims.claim(one).now_or_never().unwrap();
        let mut second = Box::pin(claims.claim(one));
        assert!(claims.claim(other).now_or_never().is_some());
        assert!(second.as_mut().now_or_never().is_none());
        drop(first);
        assert!(second.now_or_never().is_some());
        assert!(claims.paths().is_empty());
    }
}
