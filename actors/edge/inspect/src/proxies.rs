//! Describes this node's proxy processes for the API and for `jaco why`.

use jaco_endpoints::view::{ProxyView, RetiredProxyView, ServingProxyView};
use jaco_proxy::{Overview, ProxyHandle, RetiredProxy, ServingProxy};

/// Returns the proxies as the daemon last saw them, without calling any.
pub fn proxy_view(proxy: &ProxyHandle) -> ProxyView {
    let Overview { serving, retired } = proxy.overview();
    let serving_view = |ServingProxy { pid, version }| ServingProxyView { pid: pid.0, version };
    let retired_view = |RetiredProxy { pid, version, connections, retired_for }| RetiredProxyView {
        pid: pid.0,
        version,
        connections,
        retired_seconds: retired_for.as_secs(),
    };
    ProxyView {
        serving: serving.map(serving_view),
        retired: retired.into_iter().map(retired_view).collect(),
    }
}
