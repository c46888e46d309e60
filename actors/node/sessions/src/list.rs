//! The list of the sessions that are open on this node, and the call that reads it.

use jaco_model::NodeId;
use jaco_model::work::OpenSession;
use jaco_peers::rpc::{Call, Method, Rpc};
use serde::{Deserialize, Serialize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

/// Asks a node for its open sessions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct ListSessions {}

impl Call for ListSessions {
    const METHOD: Method = Method::ListSessions;
    const TIMEOUT: Duration = Duration::from_secs(2);
    type Reply = Vec<OpenSession>;
}

/// Returns the open sessions of any node, or none if it is too old or does not answer.
pub fn list(rpc: &Rpc, node: &NodeId) -> impl Future<Output = Vec<OpenSession>> + Send + use<> {
    let reply = rpc.call(node, ListSessions {});
    async move { reply.await.unwrap_or_default() }
}

/// The open sessions, oldest first. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct SessionList(Arc<Mutex<Vec<Weak<OpenSession>>>>);

impl SessionList {
    /// Lists a session for as long as the returned value lives.
    pub(crate) fn add(&self, session: OpenSession) -> Arc<OpenSession> {
        let session = Arc::new(session);
        let mut sessions = self.lock();
        sessions.retain(|listed| listed.strong_count() > 0);
        sessions.push(Arc::downgrade(&session));
        session
    }

    pub(crate) fn all(&self) -> Vec<OpenSession> {
        self.lock().iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect()
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Weak<OpenSession>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::work::SessionKind;

    #[test]
    fn a_session_is_listed_until_it_ends() {
        let session = |kind| OpenSession { instance: "shop-web-0.g1".parse().unwrap(), kind };
        let list = SessionList::default();
        let exec = list.add(session(SessionKind::Exec));
        let _copy = list.add(session(SessionKind::Copy));
        assert_eq!(list.all(), [session(SessionKind::Exec), session(SessionKind::Copy)]);
        drop(exec);
        assert_eq!(list.all(), [session(SessionKind::Copy)]);
    }
}
