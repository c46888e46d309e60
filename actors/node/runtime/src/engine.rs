//! The connection to the engine: API version negotiation, request timeouts and host facts.

use crate::confinement::Confinement;
use crate::error::{Error, error_message, fault};
use crate::image::ImageFacts;
use crate::inspect::parse_rfc3339_ms;
use crate::locks::Locks;
use bollard::models::LocalNodeState;
use bollard::{BollardRequest, ClientVersion, Docker};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use jaco_kit::Clock;
use jaco_model::entity::{Capacity, Platform};
use jaco_runtime_core::{EngineFacts, EngineFault, Label};
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// Timeout for the response headers of a cheap request.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the response headers of a mutating request. A create may copy image files into a
/// volume, and a removal may wait for unmounts.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(2);

/// A version of the engine's API, such as `1.41`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ApiVersion {
    major: u16,
    minor: u16,
}

impl ApiVersion {
    /// The oldest supported version: Docker Engine 20.10.
    pub const OLDEST: ApiVersion = ApiVersion::v1(41);
    /// The newest supported version.
    pub const NEWEST: ApiVersion = ApiVersion::v1(53);

    /// `1.<minor>`.
    pub const fn v1(minor: u16) -> ApiVersion {
        ApiVersion { major: 1, minor }
    }
}

impl fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

impl FromStr for ApiVersion {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<ApiVersion, Self::Err> {
        let (major, minor) = text.split_once('.').unwrap_or((text, "0"));
        Ok(ApiVersion { major: major.parse()?, minor: minor.parse()? })
    }
}

/// A negotiated connection. Cloning shares it.
#[derive(Clone, Debug)]
pub struct Engine {
    docker: Docker,
    api: ApiVersion,
    socket: Arc<Path>,
    /// It changes only with a restart of the engine, which ends this connection.
    confinement: Arc<tokio::sync::OnceCell<Confinement>>,
    /// Start of the engine, in milliseconds since the Unix epoch.
    started_at_ms: u64,
    locks: Locks,
    image_facts: Arc<ImageFacts>,
}

impl Engine {
    /// Connects to `unix:///path` and negotiates the newest API version that both sides support.
    ///
    /// # Errors
    /// Fails if `docker_host` is not a unix socket, the engine does not respond within 10 s, or it
    /// supports no version between [`ApiVersion::OLDEST`] and [`ApiVersion::NEWEST`].
    pub async fn connect(docker_host: &str) -> Result<Engine, Error> {
        let path = docker_host
            .strip_prefix("unix://")
            .filter(|path| path.starts_with('/'))
            .ok_or_else(|| Error::Host(docker_host.to_owned()))?;
        let unreachable = |error| Error::Unreachable {
            path: path.to_owned(),
            reason: error_message(&error),
            lacks_descriptors: crate::error::lacks_descriptors(&error),
        };
        let client_of = |api: ApiVersion| {
            let version =
                ClientVersion { major_version: api.major.into(), minor_version: api.minor.into() };
            Docker::connect_with_unix(path, QUERY_TIMEOUT.as_secs(), &version).map_err(unreachable)
        };
        // An engine refuses a path with a version that it does not support, so this one has none.
        let unversioned = client_of(ApiVersion::OLDEST)?
            .with_request_modifier(|request| with_path(request, "/version"));
        let about = tokio::time::timeout(QUERY_TIMEOUT, unversioned.version())
            .await
            .unwrap_or(Err(bollard::errors::Error::RequestTimeoutError))
            .map_err(unreachable)?;
        let parse = |text: Option<String>| text.and_then(|text| text.parse().ok());
        let newest = parse(about.api_version).unwrap_or(ApiVersion::v1(0));
        let oldest = parse(about.min_api_version).unwrap_or(newest.min(ApiVersion::OLDEST));
        let Some(api) = negotiate(oldest, newest) else {
            let version = about.version.unwrap_or_default();
            return Err(Error::Api { version, oldest, newest });
        };
        let docker = client_of(api)?;
        let started_at_ms = started_at_ms(Path::new(path));
        Ok(Engine {
            docker,
            api,
            socket: Path::new(path).into(),
            confinement: Arc::default(),
            started_at_ms,
            locks: Locks::default(),
            image_facts: Arc::default(),
        })
    }

    /// The API version in use.
    pub fn api(&self) -> ApiVersion {
        self.api
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }

    pub(crate) fn locks(&self) -> &Locks {
        &self.locks
    }

    pub(crate) fn image_facts(&self) -> &ImageFacts {
        &self.image_facts
    }

    /// Queries the engine's version and the capabilities of its host.
    pub async fn facts(&self) -> Result<EngineFacts, EngineFault> {
        self.facts_and_time().await.map(|(facts, _)| facts)
    }

    pub(crate) async fn confinement(&self) -> Result<Confinement, EngineFault> {
        let query = async || {
            let info = self.query_client().info().await.map_err(|error| fault("info", &error))?;
            Ok(Confinement::of(&info))
        };
        self.confinement.get_or_try_init(query).await.copied()
    }

    /// Returns true if live-restore is off and can be turned on. In Swarm mode the engine does not
    /// start with it.
    pub async fn can_enable_live_restore(&self) -> Result<bool, EngineFault> {
        let info = self.query_client().info().await.map_err(|error| fault("info", &error))?;
        let swarm = info.swarm.and_then(|swarm| swarm.local_node_state);
        Ok(info.live_restore_enabled == Some(false) && swarm == Some(LocalNodeState::INACTIVE))
    }

    /// Returns true if the engine writes its firewall rules with nftables, as it can from 29 on.
    pub async fn uses_nftables(&self) -> Result<bool, EngineFault> {
        let info = self.query_client().info().await.map_err(|error| fault("info", &error))?;
        let driver = info.firewall_backend.and_then(|backend| backend.driver);
        // The name may have the suffix `+firewalld`.
        Ok(driver.is_some_and(|driver| driver.starts_with("nftables")))
    }

    /// As [`Engine::facts`], with the engine's time in milliseconds since the Unix epoch.
    /// Events can be replayed from that time.
    pub(crate) async fn facts_and_time(&self) -> Result<(EngineFacts, u64), EngineFault> {
        let docker = self.query_client();
        let about = docker.version().await.map_err(|error| fault("version", &error))?;
        let info = docker.info().await.map_err(|error| fault("info", &error))?;
        let positive =
            |number: Option<i64>| u64::try_from(number.unwrap_or_default()).unwrap_or_default();
        let mut generic = BTreeMap::new();
        for resource in info.generic_resources.unwrap_or_default() {
            if let Some(spec) = resource.discrete_resource_spec {
                *generic.entry(spec.kind.unwrap_or_default()).or_insert(0) += positive(spec.value);
            }
            if let Some(spec) = resource.named_resource_spec {
                *generic.entry(spec.kind.unwrap_or_default()).or_insert(0) += 1;
            }
        }
        let booted_at_ms = Clock::new().wall().0.saturating_sub(Clock::since_boot());
        let facts = EngineFacts {
            has_live_restore: info.live_restore_enabled == Some(true),
            started_at_ms: self.started_at_ms.max(booted_at_ms),
            booted_at_ms,
            version: about.version.unwrap_or_default(),
            api: self.api.to_string(),
            platform: Platform {
                os: about.os.unwrap_or_default(),
                arch: about.arch.unwrap_or_default(),
            },
            capacity: Capacity {
                cpu_milli: positive(info.ncpu) * 1_000,
                memory: positive(info.mem_total),
                generic,
            },
            volume_drivers: sorted(
                info.plugins.and_then(|plugins| plugins.volume).unwrap_or_default(),
            ),
            runtimes: sorted(info.runtimes.unwrap_or_default().into_keys().collect()),
        };
        let now = info.system_time.as_deref().and_then(parse_rfc3339_ms);
        let now = now.ok_or_else(|| EngineFault {
            op: "info",
            reason: format!("Docker's time {:?} cannot be read", info.system_time),
            retry: true,
        })?;
        Ok((facts, now))
    }

    /// A client with the short timeout for cheap requests.
    pub(crate) fn query_client(&self) -> Docker {
        self.client(QUERY_TIMEOUT)
    }

    /// A client with the long timeout for mutating requests.
    pub(crate) fn command_client(&self) -> Docker {
        self.client(COMMAND_TIMEOUT)
    }

    pub(crate) fn client(&self, limit: Duration) -> Docker {
        self.docker.clone().with_timeout(limit)
    }

    /// Gets JSON without the client library's strict types, by rewriting a ping.
    pub(crate) async fn get(
        &self,
        path: &str,
    ) -> Result<serde_json::Value, bollard::errors::Error> {
        self.get_with(path, "").await
    }

    /// Like [`Engine::get`]. The `query` begins with `?` and is not escaped.
    pub(crate) async fn get_with(
        &self,
        path: &str,
        query: &str,
    ) -> Result<serde_json::Value, bollard::errors::Error> {
        let escaped = |byte: u8| {
            if byte.is_ascii_alphanumeric() || b"-._/:@".contains(&byte) {
                char::from(byte).to_string()
            } else {
                format!("%{byte:02X}")
            }
        };
        let path =
            format!("/v{}{}{query}", self.api, path.bytes().map(escaped).collect::<String>());
        let docker =
            self.query_client().with_request_modifier(move |request| with_path(request, &path));
        Ok(serde_json::from_str(&docker.ping().await?)?)
    }

    /// Posts JSON to a path for which the client library has no call, by rewriting a ping.
    pub(crate) async fn post(
        &self,
        path: &'static str,
        body: bytes::Bytes,
    ) -> Result<(), bollard::errors::Error> {
        let api = self.api;
        let docker = self.command_client().with_request_modifier(move |mut request| {
            *request.method_mut() = hyper::Method::POST;
            request
                .headers_mut()
                .insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
            with_path(request, &format!("/v{api}{path}")).map(|_| bollard::body_full(body.clone()))
        });
        docker.ping().await.map(drop)
    }

    /// A client that replaces the request body, for fields that bollard cannot express.
    pub(crate) fn client_with_body(&self, body: bytes::Bytes) -> Docker {
        self.command_client()
            .with_request_modifier(move |request| request.map(|_| bollard::body_full(body.clone())))
    }
}

/// The list filter that selects the objects of one cluster.
pub(crate) fn cluster_filter(cluster_id: &str) -> HashMap<String, Vec<String>> {
    HashMap::from([("label".to_owned(), vec![format!("{}={cluster_id}", Label::ClusterId.key())])])
}

/// The start of the engine, which its API does not tell. It creates its socket then, or only the PID
/// file beside it if systemd holds the socket.
fn started_at_ms(socket: &Path) -> u64 {
    let written =
        |path: &Path| path.metadata().ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok();
    let latest = written(socket).max(written(&socket.with_extension("pid")));
    latest.and_then(|time| u64::try_from(time.as_millis()).ok()).unwrap_or_default()
}

/// The newest version that both sides support.
fn negotiate(oldest: ApiVersion, newest: ApiVersion) -> Option<ApiVersion> {
    let api = newest.min(ApiVersion::NEWEST);
    if api >= oldest && api >= ApiVersion::OLDEST { Some(api) } else { None }
}

fn with_path(mut request: BollardRequest, path: &str) -> BollardRequest {
    let mut parts = request.uri().clone().into_parts();
    if let Ok(path) = path.parse() {
        parts.path_and_query = Some(path);
        if let Ok(uri) = parts.try_into() {
            *request.uri_mut() = uri;
        }
    }
    request
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_common_version_is_negotiated() {
        let api = ApiVersion::v1;
        assert_eq!(negotiate(api(12), api(41)), Some(api(41)));
        assert_eq!(negotiate(api(24), api(51)), Some(api(51)));
        assert_eq!(negotiate(api(44), api(57)), Some(ApiVersion::NEWEST));
        assert_eq!(negotiate(api(12), api(40)), None);
        assert_eq!(negotiate(api(54), api(60)), None);
    }

    #[test]
    fn versions_compare_as_numbers() {
        let parsed: ApiVersion = "1.9".parse().unwrap();
        assert!(parsed < ApiVersion::v1(41));
        assert_eq!(ApiVersion::v1(41).to_string(), "1.41");
    }
}
