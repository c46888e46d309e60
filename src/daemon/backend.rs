//! What the API asks of the daemon, answered from other threads.

use crate::daemon::config::{self, Config};
use crate::daemon::content::Content;
use crate::daemon::hub::{Boards, overloaded};
use crate::daemon::join::Joined;
use crate::daemon::overlay::forwarders;
use crate::daemon::{inventory, why};
use jaco_api::{
    Admission, Asker, Backend, BoxFuture, Contacts, Inventory, InventoryRequest, LogQuery,
    LogStream, Membership,
};
use jaco_content::Store;
use jaco_images::Images;
use jaco_ingress::acme::Resolvers;
use jaco_kit::Clock;
use jaco_model::command::{ApplyDeployment, Envelope, Reply};
use jaco_model::entity::Instance;
use jaco_model::view::{
    InitView, JoinRequest, JoinTokenView, JoinView, PlanView, SettingsView, VersionView,
    WhyQuestion, WhyView,
};
use jaco_model::{ErrorCode, Fault, NodeId, NodeName, WallMs};
use jaco_peers::NodeFiles;
use jaco_runtime::DriverHandle;
use jaco_state::State;
use jaco_why::{Case, Facts, Known, Look};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};

/// A request to the main thread.
pub(crate) enum Request {
    /// Write a command.
    Propose(Box<Envelope>, oneshot::Sender<Result<Reply, Fault>>),
    /// Become the first member of a new cluster.
    Init(Option<String>, oneshot::Sender<Result<InitView, Fault>>),
    /// Wait for everything acknowledged so far.
    Read(oneshot::Sender<Result<u64, Fault>>),
    /// Make a join token.
    IssueToken(Asker, Duration, oneshot::Sender<Result<JoinTokenView, Fault>>),
    /// Join a cluster, or without a wish join the own one again.
    Join(Option<JoinRequest>, oneshot::Sender<Result<JoinView, Fault>>),
    /// The files of a member that joined are complete: run it.
    Begin(Result<Box<Joined>, Fault>, oneshot::Sender<Result<JoinView, Fault>>),
    /// Look at this node's own network, or a container.
    Look(Box<Look>, oneshot::Sender<Result<Facts, Fault>>),
    /// This node has a certificate now.
    OpenPorts(NodeFiles),
}

/// Requests that may wait for the main thread.
pub(crate) const REQUESTS_MAX: usize = 1_024;

/// Shared by all threads of the API.
pub(crate) struct DaemonBackend {
    requests: mpsc::Sender<Request>,
    boards: Boards,
    engine: Arc<OnceLock<DriverHandle>>,
    content: Content,
    clock: Clock,
    admission: Admission,
    dns_providers: Vec<String>,
    /// Name servers that orders of certificates ask.
    resolvers: Resolvers,
    /// Whether what is counted is shown.
    counts: bool,
    raises_level: bool,
    /// The configuration's file.
    file: Option<PathBuf>,
}

impl DaemonBackend {
    /// `engine` is set once this daemon is a member.
    pub(crate) fn new(
        requests: mpsc::Sender<Request>,
        boards: Boards,
        engine: Arc<OnceLock<DriverHandle>>,
        content: Content,
        clock: Clock,
        config: &Config,
        file: Option<PathBuf>,
    ) -> DaemonBackend {
        let admission = Admission {
            bind_paths: config.admission.bind_paths.clone(),
            requires_label: config.admission.require_label,
            own_paths: vec![
                config.data_dir.clone(),
                config.unix_socket.clone(),
                config.run_dir().join("secrets"),
            ],
        };
        let dns_providers = config.acme_dns.keys().cloned().collect();
        let resolvers = Resolvers::chosen(forwarders(&config.dns.forwarders));
        DaemonBackend {
            requests,
            boards,
            engine,
            content,
            clock,
            admission,
            dns_providers,
            resolvers,
            counts: config.metrics.enabled,
            raises_level: config.auto_feature_level,
            file,
        }
    }

    fn engine(&self) -> Option<jaco_runtime::Engine> {
        self.engine.get().and_then(DriverHandle::engine)
    }
}

/// Hands a request to the main thread and waits for its answer.
pub(crate) fn ask<R, T: Send + 'static>(
    requests: &mpsc::Sender<R>,
    request: impl FnOnce(oneshot::Sender<Result<T, Fault>>) -> R,
) -> BoxFuture<Result<T, Fault>> {
    let (sender, receiver) = oneshot::channel();
    let sent = requests.try_send(request(sender)).map_err(|_| overloaded());
    Box::pin(async move {
        sent?;
        receiver.await.unwrap_or_else(|_| Err(stopping()))
    })
}

/// The daemon ended before it answered.
pub(crate) fn stopping() -> Fault {
    Fault::new(ErrorCode::NoLeader, "the daemon is stopping; it is not known what was written")
        .with("outcome", "unknown")
}

impl Backend for DaemonBackend {
    fn version(&self) -> VersionView {
        let view = crate::version::view();
        VersionView { server_version: Some(view.version.clone()), ..view }
    }

    fn membership(&self) -> watch::Receiver<Membership> {
        self.boards.membership.subscribe()
    }

    fn state(&self) -> watch::Receiver<Arc<State>> {
        self.boards.state.subscribe()
    }

    fn now(&self) -> WallMs {
        WallMs(self.clock.wall().0)
    }

    fn init(&self, name: Option<String>) -> BoxFuture<Result<InitView, Fault>> {
        ask(&self.requests, |answer| Request::Init(name, answer))
    }

    fn join(&self, request: JoinRequest) -> BoxFuture<Result<JoinView, Fault>> {
        ask(&self.requests, |answer| Request::Join(Some(request), answer))
    }

    fn rejoin(&self) -> BoxFuture<Result<JoinView, Fault>> {
        ask(&self.requests, |answer| Request::Join(None, answer))
    }

    fn issue_join_token(
        &self,
        asker: Asker,
        ttl: Duration,
    ) -> BoxFuture<Result<JoinTokenView, Fault>> {
        ask(&self.requests, |answer| Request::IssueToken(asker, ttl, answer))
    }

    fn read(&self) -> BoxFuture<Result<u64, Fault>> {
        ask(&self.requests, Request::Read)
    }

    fn contacts(&self) -> Contacts {
        let suspects = self.boards.suspects.borrow().clone();
        let peers = self.boards.peers.borrow().clone();
        let nodes: Vec<NodeId> = self.boards.state.borrow().nodes.keys().cloned().collect();
        let heard = |node: NodeId| Some((node.clone(), peers.as_ref()?.silence(&node)?));
        let mesh = self.boards.mesh.borrow();
        let paths = mesh.paths.iter().map(|path| (path.node.clone(), path.condition.as_str()));
        let paths = paths.collect();
        Contacts { suspects, ages: nodes.into_iter().filter_map(heard).collect(), paths }
    }

    fn propose(&self, envelope: Envelope) -> BoxFuture<Result<Reply, Fault>> {
        ask(&self.requests, |answer| Request::Propose(Box::new(envelope), answer))
    }

    fn images(&self) -> Result<&Images, Fault> {
        Ok(&self.content.images)
    }

    fn content(&self) -> Result<&Store, Fault> {
        Ok(&self.content.store)
    }

    fn inventory(
        &self,
        node: &NodeId,
        request: &InventoryRequest,
    ) -> BoxFuture<Result<Inventory, Fault>> {
        match self.boards.me().as_ref() == Some(node) {
            true => Box::pin(inventory::here(self.engine(), request.clone())),
            false => inventory::there(&self.boards, node, request),
        }
    }

    fn plan(
        &self,
        state: &State,
        wish: ApplyDeployment,
        without_nodes: Vec<NodeName>,
    ) -> Result<PlanView, Fault> {
        let without_nodes = without_nodes.into_iter().collect();
        jaco_scheduler::preview(state, &jaco_scheduler::Preview { wish, without_nodes })
    }

    fn why(&self, state: Arc<State>, question: WhyQuestion) -> BoxFuture<Result<WhyView, Fault>> {
        let case = match Case::open(state.clone(), &question) {
            Ok(case) => case,
            Err(fault) => return Box::pin(async { Err(fault) }),
        };
        let looks = case.looks().into_iter();
        let me = self.boards.me();
        let peers = self.boards.peers.borrow().clone();
        let seen = looks.map(|(node, look)| match me.as_ref() == Some(&node) {
            true => {
                let own = ask(&self.requests, |answer| Request::Look(Box::new(look), answer));
                why::here(node, own)
            }
            false => why::there(node, peers.as_ref(), &look),
        });
        let seen: Vec<_> = seen.collect();
        let suspects = self.boards.suspects.borrow().clone();
        let now = WallMs(self.clock.wall().0);
        let host = case.host().map(str::to_owned);
        let own_certificate = host.as_ref().and_then(|host| jaco_api::own_end(&state, host));
        let resolvers = self.resolvers.clone();
        Box::pin(async move {
            let resolved = why::resolve(&resolvers, host.as_deref());
            let (facts, resolved) = tokio::join!(futures_util::future::join_all(seen), resolved);
            let facts = facts.into_iter().collect();
            Ok(case.explain(&Known { facts, suspects, resolved, own_certificate, now }))
        })
    }

    fn logs(&self, instance: &Instance, host: &str, query: LogQuery) -> LogStream {
        if self.boards.me().is_some_and(|me| me != instance.node) {
            let peers = self.boards.peers.borrow().clone();
            return crate::daemon::logs::elsewhere(peers.as_ref(), instance, host, query);
        }
        let engine = self.engine.get().cloned();
        crate::daemon::logs::stream(engine, instance, host, query)
    }

    fn dns_providers(&self) -> Vec<String> {
        self.dns_providers.clone()
    }

    fn metrics(&self) -> Option<String> {
        self.counts.then(|| crate::daemon::metrics::text(&self.boards))
    }

    fn admission(&self) -> Admission {
        self.admission.clone()
    }

    fn settings(&self, shared: &config::Settings) -> Result<SettingsView, Fault> {
        config::view(self.file.as_deref(), shared)
    }

    fn check_setting(&self, key: &str, value: Option<&str>) -> Result<(), Fault> {
        config::check_setting(key, value)
    }

    fn raises_level(&self) -> bool {
        let state = self.boards.state.borrow();
        let shared = state.cluster.as_ref().and_then(|it| it.settings.get("auto_feature_level"));
        shared.map_or(self.raises_level, |value| value == "true")
    }
}
