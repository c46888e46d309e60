//! A stub [`Backend`] for tests of routing and error responses.

use crate::backend::{Backend, BoxFuture, LogQuery, LogStream, Membership, PeerReachability};
use jaco_model::command::{ApplyDeployment, Command, Envelope, Reply};
use jaco_model::entity::Instance;
use jaco_model::view::{
    InitView, JoinRequest, JoinTokenView, JoinView, PlanView, SettingsView, VersionView,
    WhyQuestion, WhyView,
};
use jaco_model::{ErrorCode, Fault, NodeName, RequestId, WallMs};
use jaco_state::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A daemon that is not in a cluster and rejects every command.
pub(crate) struct UninitializedBackend {
    membership: watch::Sender<Membership>,
    state: watch::Sender<Arc<State>>,
}

impl Default for UninitializedBackend {
    fn default() -> UninitializedBackend {
        let membership = watch::Sender::new(Membership::Uninitialized);
        UninitializedBackend { membership, state: watch::Sender::new(Arc::default()) }
    }
}

fn rejected<T: Send + 'static>() -> BoxFuture<Result<T, Fault>> {
    Box::pin(async { Err(Fault::new(ErrorCode::ClusterUninitialized, "not in a cluster")) })
}

impl Backend for UninitializedBackend {
    fn version(&self) -> VersionView {
        VersionView::default()
    }

    fn membership(&self) -> watch::Receiver<Membership> {
        self.membership.subscribe()
    }

    fn state(&self) -> watch::Receiver<Arc<State>> {
        self.state.subscribe()
    }

    fn now(&self) -> WallMs {
        WallMs(0)
    }

    fn init(&self, _: Option<String>) -> BoxFuture<Result<InitView, Fault>> {
        rejected()
    }

    fn join(&self, _: JoinRequest) -> BoxFuture<Result<JoinView, Fault>> {
        rejected()
    }

    fn rejoin(&self) -> BoxFuture<Result<JoinView, Fault>> {
        rejected()
    }

    fn join_token(
        &self,
        _: RequestId,
        _: Duration,
    ) -> BoxFuture<Result<(JoinTokenView, Command), Fault>> {
        rejected()
    }

    fn read(&self) -> BoxFuture<Result<u64, Fault>> {
        rejected()
    }

    fn peer_reachability(&self) -> PeerReachability {
        PeerReachability::default()
    }

    fn propose(&self, _: Envelope) -> BoxFuture<Result<Reply, Fault>> {
        rejected()
    }

    fn images(&self) -> Result<&jaco_images::Images, Fault> {
        Err(Fault::new(ErrorCode::ClusterUninitialized, "not in a cluster"))
    }

    fn content(&self) -> Result<&jaco_content::Store, Fault> {
        Err(Fault::new(ErrorCode::ClusterUninitialized, "not in a cluster"))
    }

    fn inventory(
        &self,
        _: &jaco_model::NodeId,
        _: &crate::InventoryRequest,
    ) -> BoxFuture<Result<crate::Inventory, Fault>> {
        rejected()
    }

    fn plan(&self, _: &State, _: ApplyDeployment, _: Vec<NodeName>) -> Result<PlanView, Fault> {
        Err(Fault::new(ErrorCode::ClusterUninitialized, "not in a cluster"))
    }

    fn why(&self, _: Arc<State>, _: WhyQuestion) -> BoxFuture<Result<WhyView, Fault>> {
        rejected()
    }

    fn logs(&self, _: &Instance, _: &str, _: LogQuery) -> LogStream {
        Box::pin(futures_util::stream::empty())
    }

    fn dns_providers(&self) -> Vec<String> {
        vec!["zone".to_owned()]
    }

    fn metrics(&self) -> Option<String> {
        Some("# nothing\n".to_owned())
    }

    fn admission(&self) -> crate::Admission {
        crate::Admission::default()
    }

    fn settings(&self, _: &BTreeMap<String, String>) -> Result<SettingsView, Fault> {
        Ok(SettingsView::default())
    }

    fn check_setting(&self, _: &str, _: Option<&str>) -> Result<(), Fault> {
        Ok(())
    }

    fn raises_level(&self) -> bool {
        true
    }
}
