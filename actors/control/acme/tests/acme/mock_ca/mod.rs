//! A mock ACME CA over TLS, with fault injection. It verifies neither signatures nor challenges,
//! because it only tests how the client handles responses.

mod handlers;
mod pki;
mod server;

pub(crate) use server::http_date;

use handlers::CaState;
use jaco_lab::{MockDns, loopback};
use pki::Pki;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

/// The ACME endpoint of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Endpoint {
    Directory,
    Nonce,
    Account,
    NewOrder,
    Order,
    Authorization,
    Challenge,
    Finalize,
    Certificate,
    RenewalInfo,
    /// Listed in the directory, and answered with 404.
    KeyChange,
}

impl Endpoint {
    pub(crate) const ALL: [Endpoint; 9] = [
        Endpoint::Directory,
        Endpoint::Nonce,
        Endpoint::Account,
        Endpoint::NewOrder,
        Endpoint::Order,
        Endpoint::Authorization,
        Endpoint::Challenge,
        Endpoint::Finalize,
        Endpoint::Certificate,
    ];
}

/// An injected fault.
#[derive(Clone, Debug)]
pub(crate) enum InjectedFault {
    /// A problem document with this status, kind and headers.
    Problem(u16, &'static str, Vec<(&'static str, String)>),
    /// A status with a body that is not JSON.
    Plain(u16),
    /// The connection is reset before the request is handled.
    Reset,
    /// The connection is reset after the request is handled.
    ResetAfter,
    /// The order becomes invalid for this reason.
    Invalid(&'static str),
    /// The certificate is issued for another key.
    WrongKey,
}

/// Injects a fault into the next `left` requests to an endpoint.
#[derive(Clone, Debug)]
struct Rule {
    kind: Endpoint,
    left: u32,
    fault: InjectedFault,
}

/// The state that the mock CA shares with its test.
#[derive(Debug, Default)]
struct Shared {
    rules: Mutex<Vec<Rule>>,
    state: Mutex<CaState>,
    /// Milliseconds by which the test's time is ahead.
    ahead: Arc<AtomicU64>,
}

/// A running mock CA. Its threads end with the process.
#[derive(Debug)]
pub(crate) struct MockCa {
    shared: Arc<Shared>,
    address: SocketAddr,
    names: MockDns,
    dir: tempfile::TempDir,
}

impl MockCa {
    pub(crate) fn start() -> MockCa {
        let dir = tempfile::tempdir().unwrap();
        let pki = Pki::new(dir.path());
        let somewhere = loopback();
        let log = dir.path().join("names.log");
        let names = MockDns::start_here(somewhere, Some(somewhere), &log).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let shared = Arc::new(Shared::default());
        server::serve(listener, Arc::new(pki), shared.clone());
        MockCa { shared, address, names, dir }
    }

    pub(crate) fn directory(&self) -> String {
        format!("https://localhost:{}/directory", self.address.port())
    }

    /// Returns a name server that resolves every name.
    pub(crate) fn names(&self) -> &MockDns {
        &self.names
    }

    pub(crate) fn roots(&self) -> PathBuf {
        self.dir.path().join("root.pem")
    }

    /// Returns the shared offset of the test's clock from real time.
    pub(crate) fn ahead(&self) -> Arc<AtomicU64> {
        self.shared.ahead.clone()
    }

    /// Injects a fault into the next `times` requests to an endpoint.
    pub(crate) fn fail(&self, kind: Endpoint, times: u32, fault: InjectedFault) {
        self.shared.rules.lock().unwrap().push(Rule { kind, left: times, fault });
    }

    pub(crate) fn clear_faults(&self) {
        self.shared.rules.lock().unwrap().clear();
    }

    /// Rejects all orders that set `replaces` with `alreadyReplaced`.
    pub(crate) fn reject_replacements(&self) {
        self.shared.state.lock().unwrap().rejects_replacements = true;
    }

    /// Enables ARI (RFC 9773 §4.2). `body` maps the current time to the response body.
    pub(crate) fn set_renewal_info(&self, body: impl Fn(u64) -> String + Send + Sync + 'static) {
        self.shared.state.lock().unwrap().renewal_info = Some(Arc::new(body));
    }

    /// Returns the number of requests to an endpoint.
    pub(crate) fn count(&self, kind: Endpoint) -> usize {
        let state = self.shared.state.lock().unwrap();
        state.requests.iter().filter(|seen| **seen == kind).count()
    }

    /// Returns the payloads of all accepted new-order requests.
    pub(crate) fn orders(&self) -> Vec<serde_json::Value> {
        self.shared.state.lock().unwrap().order_payloads.clone()
    }

    /// Returns the number of certificate downloads.
    pub(crate) fn n_issued(&self) -> usize {
        self.shared.state.lock().unwrap().n_issued
    }

    /// Milliseconds since 1970, in the test's time.
    pub(crate) fn now(&self) -> u64 {
        self.shared.now()
    }
}

impl Shared {
    fn now(&self) -> u64 {
        jaco_kit::Clock::new().wall().0 + self.ahead.load(Ordering::SeqCst)
    }

    /// Consumes the next injected fault for an endpoint.
    fn fault(&self, kind: Endpoint) -> Option<InjectedFault> {
        let mut rules = self.rules.lock().unwrap();
        let rule = rules.iter_mut().find(|rule| rule.kind == kind && rule.left > 0)?;
        rule.left -= 1;
        Some(rule.fault.clone())
    }
}
