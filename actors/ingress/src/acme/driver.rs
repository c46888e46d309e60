//! The thread that performs the ACME core's calls to CAs, name servers and DNS providers.

use super::binding::AccountBinding;
use super::call;
use super::dns::{DnsError, Outside, Publisher, Visibility};
use super::http::{Connections, Conversation, Seen, chain, connections};
use super::lookup::Resolvers;
use super::preflight::{addresses, caa_identities, permitted};
use super::reach::{self, leads_here};
use instant_acme::{Error, ExternalAccountKey};
use jaco_ingress_core::acme::{
    Answer, CaaWish, Call, CallFailure, NameCheck, PreflightFailure, ReachProbe, Record,
};
use jaco_kit::Clock;
use jaco_kit_core::OpId;
use jaco_model::WallMs;
use jaco_model::spec::{Challenge, DnsProvider, SecretText};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// Timeout of one call, including all of its requests.
const CALL_LIMIT: Duration = Duration::from_secs(60);
/// Timeout of one name check.
const CHECK_LIMIT: Duration = Duration::from_secs(30);
/// Cache lifetime of a CA's CAA identities, in milliseconds.
const IDENTITIES_KEPT: u64 = 86_400_000;

/// Configuration of the ACME driver.
#[derive(Clone, Debug)]
pub struct Config {
    /// PEM root certificates of a private CA; `None` uses the host's trust store.
    pub roots: Option<PathBuf>,
    pub resolvers: Resolvers,
    /// DNS providers by name, each with the value of its secret.
    pub providers: BTreeMap<String, (DnsProvider, Option<SecretText>)>,
    /// The external account binding for new accounts, if the CA requires one.
    pub binding: Option<AccountBinding>,
    /// Supplies the timestamps of signatures.
    pub clock: Clock,
}

impl Config {
    /// Returns the defaults: the host's trust store and resolvers, and no DNS providers.
    pub fn new(clock: Clock) -> Config {
        let resolvers = Resolvers::chosen(Vec::new());
        Config { roots: None, resolvers, providers: BTreeMap::new(), binding: None, clock }
    }
}

/// The state that all calls share.
#[derive(Debug)]
struct Client {
    config: Config,
    publishers: BTreeMap<String, Result<Arc<Publisher>, DnsError>>,
    /// Cached CAA identities by directory URL, with the time at which they were fetched.
    identities: Mutex<BTreeMap<String, (WallMs, Vec<String>)>>,
}

/// A handle to the ACME thread. Dropping it stops the thread.
#[derive(Debug)]
pub struct AcmeDriver {
    calls: UnboundedSender<(OpId, WallMs, Call)>,
}

impl AcmeDriver {
    /// Starts the thread. `deliver` receives the result of each call once, in any order.
    ///
    /// # Errors
    /// Fails if the thread or its runtime cannot be created.
    pub fn spawn(
        config: Config,
        deliver: impl Fn(OpId, Result<Answer, CallFailure>) + Send + Sync + 'static,
    ) -> std::io::Result<AcmeDriver> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (calls, mut orders) = unbounded_channel::<(OpId, WallMs, Call)>();
        let deliver = Arc::new(deliver);
        let client = Arc::new(Client::new(config));
        let serve = async move {
            while let Some((op, at, call)) = orders.recv().await {
                let (deliver, client) = (deliver.clone(), client.clone());
                tokio::task::spawn_local(async move {
                    let limited = tokio::time::timeout(CALL_LIMIT, client.answer(at, call));
                    let result = limited.await.unwrap_or_else(|_| {
                        Err(lost("the request timed out after one minute".to_owned()))
                    });
                    deliver(op, result);
                });
            }
        };
        std::thread::Builder::new().name("acme".to_owned()).spawn(move || {
            tokio::task::LocalSet::new().block_on(&runtime, serve);
        })?;
        Ok(AcmeDriver { calls })
    }

    /// Starts a call at cluster time `at`. The result is passed to `deliver`.
    //~ start_call
    pub fn ask(&self, op: OpId, at: WallMs, call: Call) {
        if self.calls.send((op, at, call)).is_err() {
            tracing::error!(op = op.0, "acme thread has stopped");
        }
    }
}

fn lost(detail: String) -> CallFailure {
    CallFailure::Transport { detail, retry_after: None }
}

fn publisher_context(config: &Config) -> Outside {
    Outside {
        resolvers: config.resolvers.clone(),
        roots: None,
        api_origin: None,
        clock: config.clock,
    }
}

fn undone(error: &DnsError) -> CallFailure {
    CallFailure::Provider { detail: error.to_string() }
}

impl Client {
    fn new(config: Config) -> Client {
        let context = publisher_context(&config);
        let publisher =
            |(name, (provider, secret)): (&String, &(DnsProvider, Option<SecretText>))| {
                let made = Publisher::new(provider, secret.as_ref(), &outside);
                if let Err(error) = &made {
                    tracing::error!(provider = name, %error, "a DNS provider cannot be used");
                }
                (name.clone(), made.map(Arc::new))
            };
        let publishers = config.providers.iter().map(publisher).collect();
        Client { config, publishers, identities: Mutex::default() }
    }

    async fn answer(&self, at: WallMs, call: Call) -> Result<Answer, CallFailure> {
        match call {
            Call::Preflight { directory, account, domain, challenge } => {
                let found = self.preflight(at, &directory, Some(&account), &domain, &challenge);
                match found.await? {
                    Ok(()) => Ok(Answer::Proven),
                    Err(PreflightFailure { cause, detail }) if cause.is_transient() => {
                        Err(CallFailure::Provider { detail })
                    }
                    Err(PreflightFailure { cause, detail }) => {
                        Ok(Answer::Invalid { kind: cause.reason().to_owned(), detail })
                    }
                }
            }
            Call::CheckName { directory, account, domain, challenge, probe } => {
                let found = async {
                    if let Some(probe) = &probe {
                        return self.reach(&domain, probe).await;
                    }
                    let account = account.as_deref();
                    let found = self.preflight(at, &directory, account, &domain, &challenge).await;
                    found.map_or(NameCheck::Unknown, to_name_check)
                };
                // Report `Unknown`: a failure would be logged every minute for each domain.
                let found = tokio::time::timeout(CHECK_LIMIT, found).await;
                Ok(Answer::NameChecked(found.unwrap_or(NameCheck::Unknown)))
            }
            Call::Publish(record) => {
                let publisher = self.publisher(&record)?;
                let done = publisher.publish(&record.name, &record.value).await;
                done.map(|()| Answer::Told).map_err(|error| undone(&error))
            }
            Call::Unpublish(record) => {
                let publisher = self.publisher(&record)?;
                let done = publisher.remove(&record.name, &record.value).await;
                done.map(|()| Answer::Told).map_err(|error| undone(&error))
            }
            Call::Propagated(record) => self.propagated(&record).await,
            call => {
                let connections: Connections =
                    connections(self.config.roots.as_deref()).map_err(lost)?;
                let conversation = Conversation::new(connections, at);
                let binding = match &call {
                    Call::NewAccount { .. } => self.binding()?,
                    _ => None,
                };
                let run = call::run(conversation.clone(), call, binding.as_ref()).await;
                run.map_err(|error| classify_error(&error, conversation.seen()))
            }
        }
    }

    fn binding(&self) -> Result<Option<ExternalAccountKey>, CallFailure> {
        let signer = self.config.binding.as_ref().map(AccountBinding::signer);
        signer.transpose().map_err(|detail| CallFailure::Provider { detail })
    }

    fn publisher(&self, record: &Record) -> Result<Arc<Publisher>, CallFailure> {
        let name = &record.provider;
        if let Some(own) = &record.own {
            let made = Publisher::new(&own.0, own.1.as_ref(), &publisher_context(&self.config));
            return made.map(Arc::new).map_err(|error| undone(&error));
        }
        let unknown =
            || CallFailure::Provider { detail: format!("unknown DNS provider {name}") };
        let made = self.publishers.get(name).ok_or_else(unknown)?;
        made.as_ref().map(Arc::clone).map_err(undone)
    }

    async fn propagated(&self, record: &Record) -> Result<Answer, CallFailure> {
        let publisher = self.publisher(record)?;
        Ok(match publisher.is_visible(&record.name, &record.value).await {
            Ok(Visibility::Everywhere) => Answer::Proven,
            Ok(Visibility::NotYet { detail }) => Answer::Waiting { retry_after: None, detail },
            Err(error) => Answer::Waiting { retry_after: None, detail: error.to_string() },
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
        let wish = CaaWish {
            is_wildcard: domain.starts_with("*."),
            identities: &identities,
            account,
            method: match challenge {
                Challenge::Http => "http-01",
                Challenge::Dns(_) => "dns-01",
            },
        };
        Ok(permitted(&self.config.resolvers, domain, &wish).await)
    }

    /// Returns the CA's CAA identities, which are cached for a day.
    async fn identities(&self, at: WallMs, directory: &str) -> Result<Vec<String>, CallFailure> {
        let known = self.identities.lock().ok().and_then(|known| known.get(directory).cloned());
        let is_fresh = |asked: WallMs| at.0.saturating_sub(asked.0) < IDENTITIES_KEPT;
        if let Some((_, names)) = known.filter(|(asked, _)| is_fresh(*asked)) {
            return Ok(names);
        }
        let names = caa_identities(directory, self.config.roots.as_deref()).await;
        let names = names.map_err(lost)?;
        if let Ok(mut known) = self.identities.lock() {
            known.insert(directory.to_owned(), (at, names.clone()));
        }
        Ok(names)
    }

    /// Resolves a domain and probes whether it points to this cluster.
    async fn reach(&self, domain: &str, probe: &ReachProbe) -> NameCheck {
        match addresses(&self.config.resolvers, domain).await {
            Ok(addresses) => {
                let leads_here = leads_here(domain, &addresses, reachability::PORT, probe).await;
                NameCheck::Clear { addresses, leads_here }
            }
            Err(failure) => to_name_check(Err(failure)),
        }
    }
}

fn to_name_check(found: Result<(), PreflightFailure>) -> NameCheck {
    match found {
        Ok(()) => NameCheck::Clear { addresses: BTreeSet::new(), leads_here: false },
        Err(failure) if failure.cause.is_transient() => NameCheck::Unknown,
        Err(failure) => NameCheck::Blocked { detail: failure.detail },
    }
}

fn classify_error(error: &Error, seen: Seen) -> CallFailure {
    if let Some(authority) = seen.clock {
        return CallFailure::Clock { authority };
    }
    match error {
        Error::Api(problem) => CallFailure::Problem {
            kind: call::kind(problem),
            detail: problem.to_string(),
            status: problem.status.unwrap_or(seen.status),
            retry_after: seen.retry_after,
        },
        Error::Unsupported(what) => CallFailure::Problem {
            kind: "unsupported".to_owned(),
            detail: format!("the CA does not support {what}"),
            status: 400,
            retry_after: None,
        },
        // A 429 without a problem document, for example from a proxy.
        other if seen.status == 429 => CallFailure::Problem {
            kind: "rateLimited".to_owned(),
            detail: chain(other),
            status: 429,
            retry_after: seen.retry_after,
        },
        other => {
            let detail = chain(other);
            let is_fault = seen.status >= 400;
            let retry_after = seen.retry_after.filter(|_| is_fault);
            CallFailure::Transport { detail, retry_after }
        }
    }
}
