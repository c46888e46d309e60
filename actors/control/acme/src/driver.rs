//! The thread that performs the ACME core's calls to CAs, name servers and DNS providers.

use super::account_binding::AccountBinding;
use super::ca_requests;
use super::config::Config;
use super::http::{RecordedResponse, Session, error_chain};
use super::preflight::{addresses, caa_identities, check_caa};
use super::reachability::{self, points_to_cluster};
use super::spans;
use instant_acme::{Error, ExternalAccountKey};
use jaco_acme_core::{
    CaaRequest, Call, CallFailure, CallResponse, NameCheck, PreflightFailure, Record,
};
use jaco_dns_providers::{DnsError, Propagation, Publisher};
use jaco_kit::{Branch, QueueFull, task};
use jaco_kit_core::OpId;
use jaco_model::WallMs;
use jaco_model::entity::SecretKey;
use jaco_model::spec::{Challenge, DnsProvider, SecretText};
use jaco_queries::ReachProbe;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::sync::watch;

/// Calls that wait for the thread. The core has a few dozen in flight.
const QUEUED_MAX: usize = 1_024;
/// Timeout of one call, including all of its requests.
const CALL_TIMEOUT: Duration = Duration::from_mins(1);
/// Timeout of one name check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);
/// Cache lifetime of a CA's CAA identities, in milliseconds.
const IDENTITIES_TTL_MS: u64 = 86_400_000;

/// The state that all calls share.
#[derive(Debug)]
struct Client {
    config: Config,
    publishers: BTreeMap<String, Result<Arc<Publisher>, DnsError>>,
    /// Cached CAA identities by directory URL, with the time at which they were fetched.
    identities: Mutex<BTreeMap<String, (WallMs, Vec<String>)>>,
}

/// A handle to the ACME thread. Dropping it stops the thread.
pub struct AcmeDriver {
    calls: mpsc::Sender<(OpId, WallMs, Call)>,
    deliver: Deliver,
    config: watch::Sender<Config>,
}

type Deliver = Arc<dyn Fn(OpId, Result<CallResponse, CallFailure>) + Send + Sync>;

impl AcmeDriver {
    /// Starts the thread. `deliver` receives the result of each call once, in any order.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub fn spawn(
        config: Config,
        deliver: impl Fn(OpId, Result<CallResponse, CallFailure>) + Send + Sync + 'static,
    ) -> std::io::Result<AcmeDriver> {
        AcmeDriver::start(config, Arc::new(deliver))
    }

    /// Not generic, so that the driver is compiled in this crate.
    fn start(config: Config, deliver: Deliver) -> std::io::Result<AcmeDriver> {
        let (calls, mut queue) = mpsc::channel(QUEUED_MAX);
        let mut client = Arc::new(Client::new(config.clone()));
        let (config, mut configs) = watch::channel(config);
        let driver = AcmeDriver { calls, deliver: deliver.clone(), config };
        let serve = async move {
            while let Some((op, at, call)) = queue.recv().await {
                if configs.has_changed().unwrap_or(false) {
                    let config = configs.borrow_and_update().clone();
                    client = Arc::new(Client::new(config));
                }
                let deliver = deliver.clone();
                let client = client.clone();
                task::spawn_local(task::operation(async move {
                    let span = spans::start(&call);
                    let result = contain(client.perform(at, call)).await;
                    spans::end(span, &result);
                    deliver(op, result);
                }));
            }
        };
        task::event_loop(Branch::Control, "acme-client", || serve)?;
        Ok(driver)
    }

    /// Replaces the configuration for later calls. Those in flight finish with the old one.
    pub fn configure(&self, config: Config) {
        self.config.send_replace(config);
    }

    /// Starts a call at cluster time `at`. The result is passed to `deliver`; it is a failure if
    /// too many calls wait.
    pub fn start_call(&self, op: OpId, at: WallMs, call: Call) {
        match self.calls.try_send((op, at, call)) {
            Ok(()) => {}
            Err(TrySendError::Full(_)) => {
                (self.deliver)(op, Err(transport_error(QueueFull.to_string())));
            }
            Err(TrySendError::Closed(_)) => tracing::error!(op = op.0, "acme thread has stopped"),
        }
    }
}

impl fmt::Debug for AcmeDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcmeDriver").finish_non_exhaustive()
    }
}

/// Turns a call that hangs or panics into one that has failed, which the core repeats.
async fn contain(
    call: impl Future<Output = Result<CallResponse, CallFailure>>,
) -> Result<CallResponse, CallFailure> {
    match tokio::time::timeout(CALL_TIMEOUT, task::attempt(call)).await {
        Ok(Ok(result)) => result,
        Ok(Err(panicked)) => Err(transport_error(panicked.to_string())),
        Err(_) => Err(transport_error("the request timed out after one minute".to_owned())),
    }
}

fn transport_error(detail: String) -> CallFailure {
    CallFailure::Transport { detail, retry_after: None }
}

fn provider_error(error: &DnsError) -> CallFailure {
    CallFailure::Provider { detail: error.to_string() }
}

impl Client {
    fn new(config: Config) -> Client {
        let context = config.publisher_context();
        let publisher =
            |(name, (provider, secret)): (&String, &(DnsProvider, Option<SecretText>))| {
                let made = Publisher::new(provider, secret.as_ref(), &context);
                if let Err(error) = &made {
                    tracing::error!(provider = name, %error, "a DNS provider cannot be used");
                }
                (name.clone(), made.map(Arc::new))
            };
        let publishers = config.providers.iter().map(publisher).collect();
        Client { config, publishers, identities: Mutex::default() }
    }

    async fn perform(&self, at: WallMs, call: Call) -> Result<CallResponse, CallFailure> {
        match call {
            Call::Preflight { directory, account, domain, challenge } => {
                let found = self.preflight(at, &directory, Some(&account), &domain, &challenge);
                match found.await? {
                    Ok(()) => Ok(CallResponse::Verified),
                    Err(PreflightFailure { cause, detail }) if cause.is_transient() => {
                        Err(CallFailure::Provider { detail })
                    }
                    Err(PreflightFailure { cause, detail }) => {
                        Ok(CallResponse::Invalid { kind: cause.reason().to_owned(), detail })
                    }
                }
            }
            Call::CheckName { directory, account, domain, challenge, probe } => {
                let found = async {
                    if let Some(probe) = &probe {
                        return self.check_reachability(&domain, probe).await;
                    }
                    let account = account.as_deref();
                    let found = self.preflight(at, &directory, account, &domain, &challenge).await;
                    found.map_or(NameCheck::Unknown, to_name_check)
                };
                // Report `Unknown`: a failure would be logged every minute for each domain.
                let found = tokio::time::timeout(CHECK_TIMEOUT, found).await;
                Ok(CallResponse::NameChecked(found.unwrap_or(NameCheck::Unknown)))
            }
            Call::Publish(record) => {
                let publisher = self.publisher(&record)?;
                let done = publisher.publish(&record.name, &record.value).await;
                done.map(|()| CallResponse::Done).map_err(|error| provider_error(&error))
            }
            Call::Unpublish(record) => {
                let publisher = self.publisher(&record)?;
                let done = publisher.remove(&record.name, &record.value).await;
                done.map(|()| CallResponse::Done).map_err(|error| provider_error(&error))
            }
            Call::Propagated(record) => self.propagated(&record).await,
            call => {
                let connections = self.config.ca_client().map_err(transport_error)?;
                let session = Session::new(connections, at);
                let binding = match &call {
                    Call::NewAccount { .. } => self.binding()?,
                    _ => None,
                };
                let run = ca_requests::run(session.clone(), call, binding.as_ref()).await;
                run.map_err(|error| classify_error(&error, session.last_response()))
            }
        }
    }

    fn binding(&self) -> Result<Option<ExternalAccountKey>, CallFailure> {
        let opened = self.config.check_opened(SecretKey::Binding);
        opened.map_err(|detail| CallFailure::Provider { detail })?;
        let signer = self.config.binding.as_ref().map(AccountBinding::signer);
        signer.transpose().map_err(|detail| CallFailure::Provider { detail })
    }

    fn publisher(&self, record: &Record) -> Result<Arc<Publisher>, CallFailure> {
        let name = &record.provider;
        if let Some(own) = &record.own {
            let made = Publisher::new(&own.0, own.1.as_ref(), &self.config.publisher_context());
            return made.map(Arc::new).map_err(|error| provider_error(&error));
        }
        let opened = self.config.check_opened(SecretKey::Provider(name));
        opened.map_err(|detail| CallFailure::Provider { detail })?;
        let unknown = || CallFailure::Provider { detail: format!("unknown DNS provider {name}") };
        let made = self.publishers.get(name).ok_or_else(unknown)?;
        made.as_ref().map(Arc::clone).map_err(provider_error)
    }

    async fn propagated(&self, record: &Record) -> Result<CallResponse, CallFailure> {
        let publisher = self.publisher(record)?;
        Ok(match publisher.check_propagation(&record.name, &record.value).await {
            Ok(Propagation::Complete) => CallResponse::Verified,
            Ok(Propagation::Pending { detail }) => {
                CallResponse::Waiting { retry_after: None, detail }
            }
            Err(error) => CallResponse::Waiting { retry_after: None, detail: error.to_string() },
        })
    }

    /// The outer error means that the CA was unreachable; the inner one is the check's finding.
    async fn preflight(
        &self,
        at: WallMs,
        directory: &str,
        account: Option<&str>,
        domain: &str,
        challenge: &Challenge,
    ) -> Result<Result<(), PreflightFailure>, CallFailure> {
        // Check the address first, so that a domain without one causes no request to the CA.
        if *challenge == Challenge::Http
            && let Err(failure) = addresses(&self.config.resolvers, domain).await
        {
            return Ok(Err(failure));
        }
        let identities = self.identities(at, directory).await?;
        let request = CaaRequest {
            is_wildcard: domain.starts_with("*."),
            identities: &identities,
            account,
            method: match challenge {
                Challenge::Http => "http-01",
                Challenge::Dns(_) => "dns-01",
            },
        };
        Ok(check_caa(&self.config.resolvers, domain, &request).await)
    }

    /// Returns the CA's CAA identities, which are cached for a day.
    async fn identities(&self, at: WallMs, directory: &str) -> Result<Vec<String>, CallFailure> {
        let cache = self.identities.lock().ok().and_then(|cache| cache.get(directory).cloned());
        let is_fresh = |fetched_at: WallMs| at.0.saturating_sub(fetched_at.0) < IDENTITIES_TTL_MS;
        if let Some((_, names)) = cache.filter(|(fetched_at, _)| is_fresh(*fetched_at)) {
            return Ok(names);
        }
        let client = self.config.ca_client().map_err(transport_error)?;
        let names = caa_identities(directory, &client).await;
        let names = names.map_err(transport_error)?;
        if let Ok(mut cache) = self.identities.lock() {
            cache.insert(directory.to_owned(), (at, names.clone()));
        }
        Ok(names)
    }

    /// Resolves a domain and probes whether it points to this cluster.
    async fn check_reachability(&self, domain: &str, probe: &ReachProbe) -> NameCheck {
        match addresses(&self.config.resolvers, domain).await {
            Ok(addresses) => {
                let points_here =
                    points_to_cluster(domain, &addresses, reachability::PORT, probe).await;
                NameCheck::Clear { addresses, points_here }
            }
            Err(failure) => to_name_check(Err(failure)),
        }
    }
}

fn to_name_check(found: Result<(), PreflightFailure>) -> NameCheck {
    match found {
        Ok(()) => NameCheck::Clear { addresses: BTreeSet::new(), points_here: false },
        Err(failure) if failure.cause.is_transient() => NameCheck::Unknown,
        Err(failure) => NameCheck::Blocked { detail: failure.detail },
    }
}

fn classify_error(error: &Error, recorded: RecordedResponse) -> CallFailure {
    if let Some(ca_time) = recorded.clock {
        return CallFailure::Clock { ca_time };
    }
    match error {
        Error::Api(problem) => CallFailure::Problem {
            kind: ca_requests::kind(problem),
            detail: problem.to_string(),
            status: problem.status.unwrap_or(recorded.status),
            retry_after: recorded.retry_after,
        },
        Error::Unsupported(what) => CallFailure::Problem {
            kind: "unsupported".to_owned(),
            detail: format!("the CA does not support {what}"),
            status: 400,
            retry_after: None,
        },
        // A 429 without a problem document, for example from a proxy.
        other if recorded.status == 429 => CallFailure::Problem {
            kind: "rateLimited".to_owned(),
            detail: error_chain(other),
            status: 429,
            retry_after: recorded.retry_after,
        },
        other => {
            let detail = error_chain(other);
            let retry_after = if recorded.status >= 400 { recorded.retry_after } else { None };
            CallFailure::Transport { detail, retry_after }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_fails_the_call_like_an_unreachable_ca() {
        let failure = contain(async { panic!("a bug in a response") }).await.unwrap_err();
        assert_eq!(failure, transport_error(task::Panicked.to_string()));
    }

    #[test]
    fn a_call_that_finds_the_queue_full_fails_at_once() {
        let (calls, queue) = mpsc::channel(1);
        let (results, delivered) = std::sync::mpsc::channel();
        let deliver: Deliver =
            Arc::new(move |op, result| results.send((op, result.err())).unwrap());
        let config = watch::Sender::new(Config::new(jaco_kit::Clock::new()));
        let driver = AcmeDriver { calls, deliver, config };
        let call = || Call::Preflight {
            directory: "https://ca.example/directory".to_owned(),
            account: "1".to_owned(),
            domain: "shop.example".to_owned(),
            challenge: Challenge::Http,
        };
        driver.start_call(OpId(1), WallMs(0), call());
        driver.start_call(OpId(2), WallMs(0), call());
        let refusal = (OpId(2), Some(transport_error(QueueFull.to_string())));
        assert_eq!(delivered.try_iter().collect::<Vec<_>>(), [refusal]);
        assert_eq!(queue.len(), 1);
    }
}
