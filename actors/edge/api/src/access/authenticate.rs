//! Authenticates requests by their bearer token or the dashboard's cookie, and ends the streams of
//! a token that has ended.
//!
//! A known token needs only this node's state. Only an unknown one waits for the leader, because it
//! may have just been issued on another node.

use crate::access::caller::Caller;
use crate::observe::dashboard::{Login, Visitor};
use crate::server::cluster_handle::Cluster;
use crate::server::request::RequestContext;
use crate::server::tls_connection::Connection;
use actix_web::http::header::AUTHORIZATION;
use actix_web::{HttpMessage, HttpRequest};
use jaco_endpoints::{
    Access, BearerToken, Endpoint, GetLogs, GetMetrics, GetOverview, GetStatus, Route, StreamLogs,
    Why,
};
use jaco_kit::task;
use jaco_model::command::Command;
use jaco_model::entity::Token;
use jaco_model::{ErrorCode, Fault, TokenId, WallMs};
use jaco_state::State;
use sha2::{Digest, Sha256};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Time without a leader after which this node may have missed a revocation.
const LEADERLESS_MAX: Duration = Duration::from_secs(15);
/// The endpoints that are answered even then, because they help to find the cause.
const DIAGNOSTIC: [Route; 6] = [
    GetStatus::ROUTE,
    GetOverview::ROUTE,
    Why::ROUTE,
    GetLogs::ROUTE,
    StreamLogs::ROUTE,
    GetMetrics::ROUTE,
];
/// Interval of the checks that no change of the state triggers: expiry and loss of the leader.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Minimum time between the consistent reads for unknown tokens.
const READ_PAUSE: Duration = Duration::from_millis(50);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Minimum time between two attempts to record the use of one token.
const RECORD_PAUSE: Duration = Duration::from_mins(1);

/// Finds the callers of one server thread by their tokens.
pub(crate) struct Authenticator {
    cluster: Cluster,
    /// The last time at which this node had a leader.
    leader_seen: Cell<Option<Instant>>,
    /// The start of the last consistent read that succeeded. Locked while a read is in progress.
    last_read: Mutex<Option<Instant>>,
    /// The tokens whose use is being recorded.
    recording: RefCell<BTreeSet<TokenId>>,
}

/// The token of a request in progress. It is stored in the request's extensions.
#[derive(Clone)]
struct Session {
    authenticator: Rc<Authenticator>,
    token: TokenId,
    /// The expiry of the dashboard's cookie, if that has stood for the token.
    login_ends: Option<WallMs>,
    route: Route,
    /// Counts against the token's limit until the response has ended.
    _connection: Option<Rc<Connection>>,
}

impl Authenticator {
    pub(crate) fn start(cluster: Cluster) -> Rc<Authenticator> {
        let authenticator = Rc::new(Authenticator {
            cluster,
            leader_seen: Cell::default(),
            last_read: Mutex::default(),
            recording: RefCell::default(),
        });
        let weak = Rc::downgrade(&authenticator);
        task::spawn_local(task::operation(async move {
            while weak.upgrade().map(|authenticator| authenticator.lasting_leader_loss()).is_some()
            {
                sleep(Duration::from_secs(1)).await;
            }
        }));
        authenticator
    }

    /// Returns the caller of a request. Reads only its headers.
    async fn caller(self: &Rc<Self>, route: Route, http: &HttpRequest) -> Result<Caller, Fault> {
        let visitor = http.extensions().get::<Visitor>().cloned();
        let login_ends = visitor.as_ref().and_then(|visitor| Some(visitor.0.as_ref()?.expires_at));
        let token = match (visitor, http.headers().get(AUTHORIZATION)) {
            (Some(Visitor(login)), _) => self.find_by_cookie(login).await.map_err(offer_login),
            (None, Some(header)) => {
                self.find_by_secret(BearerToken::from_authorization(header.as_bytes())).await
            }
            (None, None) if route.access == Access::Public => return Ok(Caller::anonymous(&[])),
            (None, None) => Err(Token::invalid("missing", "this server needs a token")
                .with("hint", "set JACO_TOKEN; an admin makes one with `jaco token issue`")),
        };
        let token = token.inspect_err(count_failure)?;
        let connection = http.conn_data::<Rc<Connection>>().cloned();
        let connection = connection.or_else(|| http.extensions_mut().remove());
        if let Some(connection) = &connection {
            connection.authenticated(token.id())?;
        }
        self.check_leader(route)?;
        self.record_use(&token);
        http.extensions_mut().insert(Session {
            authenticator: self.clone(),
            token: token.id(),
            login_ends,
            route,
            _connection: connection,
        });
        Ok(Caller::of_token(&token))
    }

    /// Returns the live token that a browser has sent to the dashboard's log-in.
    pub(crate) async fn log_in(
        &self,
        sent: Result<BearerToken, Fault>,
    ) -> Result<Arc<Token>, Fault> {
        self.find_by_secret(sent).await.inspect_err(count_failure).map_err(offer_login)
    }

    async fn find_by_secret(&self, sent: Result<BearerToken, Fault>) -> Result<Arc<Token>, Fault> {
        let hash = secret_hash(&sent?.secret);
        let is_proven =
            |token: &Token, _: &State| token.secret_hash.as_bytes().ct_eq(hash.as_bytes()).into();
        self.find(&Token::id_of(&hash), &is_proven).await
    }

    async fn find_by_cookie(&self, login: Option<Login>) -> Result<Arc<Token>, Fault> {
        let login = login.filter(|login| login.expires_at > self.cluster.backend.cluster_time());
        let login = login.ok_or_else(|| Token::invalid("missing", "log in with a token"))?;
        self.find(&login.token, &|token, state| login.is_of(token, state)).await
    }

    /// Returns the token if it is live, and the caller has proven to hold it.
    async fn find(
        &self,
        id: &TokenId,
        is_proven: &dyn Fn(&Token, &State) -> bool,
    ) -> Result<Arc<Token>, Fault> {
        let mut token = self.stored(id)?;
        if token.is_none() {
            // The cause would tell a caller without a token about the members.
            timeout(READ_TIMEOUT, self.catch_up()).await.ok().flatten().ok_or_else(|| {
                let message = "this node does not know the token, and has no leader to ask";
                Fault::new(ErrorCode::NoLeader, message).with_retry_after_seconds(1)
            })?;
            token = self.stored(id)?;
        }
        let token = token.filter(|token| is_proven(token, &self.cluster.states.unfiltered()));
        let token = token.ok_or_else(Token::unknown)?;
        token.check_live(self.cluster.backend.cluster_time())?;
        Ok(token)
    }

    fn stored(&self, id: &TokenId) -> Result<Option<Arc<Token>>, Fault> {
        let state = self.cluster.state().map_err(|_| {
            let message = "this node cannot check tokens now; it is starting or has failed";
            Fault::new(ErrorCode::NoLeader, message).with_retry_after_seconds(1)
        })?;
        Ok(state.tokens.get(id).cloned())
    }

    /// Waits for a consistent read that starts after the call. All waiting callers share one, so a
    /// flood of wrong tokens costs the cluster no more than a single caller can.
    async fn catch_up(&self) -> Option<()> {
        let arrived = Instant::now();
        let mut last_read = self.last_read.lock().await;
        if last_read.is_some_and(|started| started > arrived) {
            return Some(());
        }
        if let Some(started) = *last_read {
            sleep_until(started + READ_PAUSE).await;
        }
        let started = Instant::now();
        if self.cluster.backend.read().await.is_err() {
            sleep(READ_PAUSE).await;
            return None;
        }
        *last_read = Some(started);
        Some(())
    }

    fn check_leader(&self, route: Route) -> Result<(), Fault> {
        let is_exempt = route.access == Access::Public || DIAGNOSTIC.contains(&route);
        let Some(cause) = self.lasting_leader_loss() else { return Ok(()) };
        if is_exempt {
            return Ok(());
        }
        let message = "this node has no leader and may have missed a revocation, so it answers \
                       tokens only for status, the overview, why, logs and metrics";
        Err(Fault::new(cause.code, message).with("hint", "use another server, or SSH"))
    }

    /// Returns the cause if this node has had no leader for [`LEADERLESS_MAX`], or since its start.
    fn lasting_leader_loss(&self) -> Option<Fault> {
        let cause = self.cluster.missing_leader();
        if cause.is_none() && self.cluster.require_member().is_ok() {
            self.leader_seen.set(Some(Instant::now()));
        }
        let was_seen_lately =
            self.leader_seen.get().is_some_and(|at| at.elapsed() < LEADERLESS_MAX);
        if was_seen_lately { None } else { cause }
    }

    /// Records the first use of the day. The request does not wait for it.
    fn record_use(self: &Rc<Self>, token: &Token) {
        if token.is_use_recorded(self.cluster.backend.cluster_time())
            || !self.recording.borrow_mut().insert(token.id())
        {
            return;
        }
        let this = self.clone();
        let id = token.id();
        let caller = Caller::of_token(token);
        task::spawn_local(task::isolated("token-use", async move {
            if let Ok(request) = RequestContext::new(caller) {
                // After a failure, a later request tries again.
                let _ = this.cluster.propose_extra(&request, Command::RecordTokenUse).await;
            }
            sleep(RECORD_PAUSE).await;
            this.recording.borrow_mut().remove(&id);
        }));
    }
}

impl Session {
    fn check(&self) -> Result<(), Fault> {
        let authenticator = &self.authenticator;
        let token = authenticator.stored(&self.token)?.ok_or_else(Token::unknown)?;
        let now = authenticator.cluster.backend.cluster_time();
        token.check_live(now)?;
        if self.login_ends.is_some_and(|end| end <= now) {
            return Err(offer_login(Token::invalid("missing", "the log-in has expired")));
        }
        authenticator.check_leader(self.route)
    }
}

/// Returns the caller of a request to the TLS port or the dashboard, or `None` on another socket.
pub(crate) async fn authenticate(
    route: Route,
    http: &HttpRequest,
) -> Result<Option<Caller>, Fault> {
    match http.app_data::<Rc<Authenticator>>() {
        Some(authenticator) => authenticator.caller(route, http).await.map(Some),
        None => Ok(None),
    }
}

/// Completes with the reason once the request's token would be refused. Never completes for a
/// request without a token.
pub(crate) fn token_ended(http: &HttpRequest) -> impl Future<Output = Fault> + use<> {
    let session = http.extensions().get::<Session>().cloned();
    async move {
        let Some(session) = session else { return std::future::pending().await };
        let mut states = session.authenticator.cluster.states.clone();
        loop {
            if let Err(fault) = session.check() {
                return fault;
            }
            if matches!(timeout(CHECK_EVERY, states.changed()).await, Ok(None)) {
                return Fault::new(ErrorCode::NoLeader, "the daemon is stopping");
            }
        }
    }
}

/// Returns the form of a secret that the cluster stores.
pub(crate) fn secret_hash(secret: &[u8]) -> String {
    hex::encode(Sha256::digest(secret))
}

/// Makes the page show its log-in form.
fn offer_login(fault: Fault) -> Fault {
    fault.with("login", "token")
}

fn count_failure(fault: &Fault) {
    let reason = match (fault.code, fault.reason()) {
        (ErrorCode::TokenRevoked, _) => "revoked",
        (ErrorCode::TokenExpired, _) => "expired",
        (ErrorCode::TokenInvalid, Some(reason)) => reason,
        _ => return,
    };
    metrics::counter!("jaco_auth_failures_total", "reason" => reason.to_owned()).increment(1);
}
