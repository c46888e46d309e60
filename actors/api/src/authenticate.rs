//! Authenticates requests by their bearer token, and ends the streams of a token that has ended.
//!
//! A known token needs only this node's state. Only an unknown one waits for the leader, because it
//! may have just been issued on another node.

use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::request::RequestContext;
use crate::tls_connection::Connection;
use actix_web::http::header::AUTHORIZATION;
use actix_web::{HttpMessage, HttpRequest};
use jaco_endpoints::{Access, BearerToken, Endpoint, GetLogs, GetStatus, Route, StreamLogs, Why};
use jaco_kit::task;
use jaco_model::command::Command;
use jaco_model::entity::Token;
use jaco_model::{ErrorCode, Fault, TokenId};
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
const DIAGNOSTIC: [Route; 4] = [GetStatus::ROUTE, Why::ROUTE, GetLogs::ROUTE, StreamLogs::ROUTE];
/// Interval of the checks that no change of the state triggers: expiry and loss of the leader.
const CHECK_EVERY: Duration = Duration::from_millis(250);
/// Minimum time between the consistent reads for unknown tokens.
const READ_PAUSE: Duration = Duration::from_millis(50);
const READ_TIMEOUT: Duration = Duration::from_secs(3);
/// Minimum time between two attempts to record the use of one token.
const RECORD_PAUSE: Duration = Duration::from_secs(60);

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
    route: Route,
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
        actix_web::rt::spawn(task::operation(async move {
            while weak.upgrade().map(|it| it.lasting_leader_loss()).is_some() {
                sleep(Duration::from_secs(1)).await;
            }
        }));
        authenticator
    }

    /// Returns the caller of a request. Reads only its headers.
    async fn caller(self: &Rc<Self>, route: Route, http: &HttpRequest) -> Result<Caller, Fault> {
        let token = match http.headers().get(AUTHORIZATION) {
            Some(header) => self.find(header.as_bytes()).await,
            None if route.access == Access::Public => return Ok(Caller::anonymous(&[])),
            None => Err(Token::invalid("missing", "this server needs a token")
                .with("hint", "set JACO_TOKEN; an admin makes one with `jaco token issue`")),
        };
        let token = token.inspect_err(count_failure)?;
        if let Some(connection) = http.conn_data::<Rc<Connection>>() {
            connection.authenticated(token.id())?;
        }
        self.check_leader(route)?;
        self.record_use(&token);
        let session = Session { authenticator: self.clone(), token: token.id(), route };
        http.extensions_mut().insert(session);
        Ok(Caller::of_token(&token))
    }

    /// Returns the live token of an `Authorization` header.
    async fn find(&self, header: &[u8]) -> Result<Arc<Token>, Fault> {
        let hash = secret_hash(&BearerToken::from_authorization(header)?.secret);
        let id = Token::id_of(&hash);
        let mut token = self.stored(&id)?;
        if token.is_none() {
            // The cause would tell a caller without a token about the members.
            timeout(READ_TIMEOUT, self.catch_up()).await.ok().flatten().ok_or_else(|| {
                let message = "this node does not know the token, and has no leader to ask";
                Fault::new(ErrorCode::NoLeader, message).with("retry_after", 1)
            })?;
            token = self.stored(&id)?;
        }
        let token = token.filter(|it| it.secret_hash.as_bytes().ct_eq(hash.as_bytes()).into());
        let token = token.ok_or_else(Token::unknown)?;
        token.check_live(self.cluster.backend.cluster_time())?;
        Ok(token)
    }

    fn stored(&self, id: &TokenId) -> Result<Option<Arc<Token>>, Fault> {
        let state = self.cluster.state().map_err(|_| {
            let message = "this node cannot check tokens now; it is starting or has failed";
            Fault::new(ErrorCode::NoLeader, message).with("retry_after", 1)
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
        let Some(cause) = self.lasting_leader_loss().filter(|_| !is_exempt) else { return Ok(()) };
        let message = "this node has no leader and may have missed a revocation, so it answers \
                       tokens only for status, why and logs";
        Err(Fault::new(cause.code, message).with("hint", "use another server, or SSH"))
    }

    /// Returns the cause if this node has had no leader for [`LEADERLESS_MAX`], or since its start.
    fn lasting_leader_loss(&self) -> Option<Fault> {
        let cause = self.cluster.missing_leader();
        if cause.is_none() && self.cluster.require_member().is_ok() {
            self.leader_seen.set(Some(Instant::now()));
        }
        cause.filter(|_| self.leader_seen.get().is_none_or(|at| at.elapsed() >= LEADERLESS_MAX))
    }

    /// Records the first use of the day. The request does not wait for it.
    fn record_use(self: &Rc<Self>, token: &Token) {
        if token.is_use_recorded(self.cluster.backend.cluster_time())
            || !self.recording.borrow_mut().insert(token.id())
        {
            return;
        }
        let (this, id, caller) = (self.clone(), token.id(), Caller::of_token(token));
        actix_web::rt::spawn(task::operation(async move {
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
        token.check_live(authenticator.cluster.backend.cluster_time())?;
        authenticator.check_leader(self.route)
    }
}

/// Returns the caller of a request to the TLS port, or `None` on another socket.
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

fn count_failure(fault: &Fault) {
    let reason = match (fault.code, fault.detail("reason")) {
        (ErrorCode::TokenRevoked, _) => "revoked",
        (ErrorCode::TokenExpired, _) => "expired",
        (ErrorCode::TokenInvalid, Some(reason)) => reason,
        _ => return,
    };
    metrics::describe_counter!("jaco_auth_failures_total", "Requests refused for their token.");
    metrics::counter!("jaco_auth_failures_total", "reason" => reason.to_owned()).increment(1);
}
