//! The routing table, and the HTTP servers for the API socket and the metrics port.

use crate::caller::Caller;
use crate::cluster_handle::Cluster;
use crate::context::Api;
use crate::hangup::{ClientSocket, end_with_client};
use crate::response::unknown_endpoint;
use crate::{
    audit, certificates, cluster, content, deployments, health, images, ingress_routes, keys, logs,
    metrics, networks, nodes, openapi, registries, replicas, secrets_configs, settings, status,
    volumes, wait, why,
};
use actix_web::dev::{Extensions, Server};
use actix_web::middleware::from_fn;
use actix_web::web::Data;
use actix_web::{App, HttpServer, web};
use std::any::Any;
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::time::Duration;

/// Maximum size of a request body, in bytes.
const BODY_MAX: usize = 16 * 1024 * 1024;

/// The API could not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The listener could not be used.
    #[error("cannot serve the API")]
    Listen(#[source] std::io::Error),
}

/// Serves the API on a socket that is already bound.
pub fn serve(cluster: Cluster, listener: UnixListener) -> Result<Server, Error> {
    let api = Data::new(Api::new(cluster));
    let server = HttpServer::new(move || {
        App::new()
            .app_data(api.clone())
            .app_data(web::PayloadConfig::new(BODY_MAX))
            .wrap(from_fn(end_with_client))
            .configure(routes)
            .default_service(web::to(unknown_endpoint))
    })
    .workers(1)
    .on_connect(describe_connection)
    .shutdown_timeout(2)
    .client_request_timeout(Duration::from_secs(30))
    .keep_alive(Duration::from_secs(75))
    .disable_signals()
    .listen_uds(listener)
    .map_err(Error::Listen)?;
    Ok(server.run())
}

/// Stores the facts about a new connection that its requests need.
pub(crate) fn describe_connection(connection: &dyn Any, extensions: &mut Extensions) {
    extensions.insert(Caller::of_connection(connection));
    if let Some(socket) = ClientSocket::of_connection(connection) {
        extensions.insert(socket);
    }
}

/// Serves only `/metrics` and `/healthz` on a socket that is already bound.
pub fn serve_metrics(cluster: Cluster, listener: TcpListener) -> Result<Server, Error> {
    let api = Data::new(Api::new(cluster));
    let server = HttpServer::new(move || {
        App::new()
            .app_data(api.clone())
            .route("/healthz", web::get().to(health::health))
            .route("/metrics", web::get().to(metrics::metrics))
            .default_service(web::to(unknown_endpoint))
    })
    .workers(1)
    .max_connections(64)
    .shutdown_timeout(1)
    .client_request_timeout(Duration::from_secs(5))
    .disable_signals()
    .listen(listener)
    .map_err(Error::Listen)?;
    Ok(server.run())
}

/// The routing table. Keep `openapi::ENDPOINTS` in sync with it.
fn routes(config: &mut web::ServiceConfig) {
    use web::{delete, get, post};
    // actix tries the routes in order and runs a regular expression for each pattern, so the most
    // frequent requests come first.
    config
        .route("/v1/deployments", get().to(deployments::list))
        .route("/v1/deployments", post().to(deployments::apply))
        .route("/v1/plan", post().to(deployments::plan))
        .route("/v1/deployments/{name}", get().to(deployments::inspect))
        .route("/v1/deployments/{name}", delete().to(deployments::delete))
        .route("/v1/deployments/{name}/history", get().to(deployments::history))
        .route("/v1/deployments/{name}/rollback", post().to(deployments::rollback))
        .route("/v1/deployments/{name}/scale", post().to(deployments::scale))
        .route("/v1/deployments/{name}/wait", get().to(wait::wait))
        .route("/healthz", get().to(health::health))
        .route("/metrics", get().to(metrics::metrics))
        .route("/v1/openapi.json", get().to(openapi::openapi))
        .route("/v1/version", get().to(health::version))
        .route("/v1/cluster", get().to(cluster::inspect))
        .route("/v1/cluster/init", post().to(cluster::init))
        .route("/v1/cluster/features", post().to(cluster::raise_level))
        .route("/v1/cluster/keys/reset", post().to(keys::reset))
        .route("/v1/cluster/settings", get().to(settings::settings))
        .route("/v1/cluster/settings", post().to(settings::change))
        .route("/v1/cluster/join", post().to(cluster::join))
        .route("/v1/cluster/rejoin", post().to(cluster::rejoin))
        .route("/v1/cluster/networks", get().to(networks::list))
        .route("/v1/cluster/networks", post().to(networks::create))
        .route("/v1/cluster/networks/{name}", delete().to(networks::remove))
        .route("/v1/content/chunks", post().to(content::add_chunk))
        .route("/v1/content", post().to(content::add))
        .route("/v1/images", get().to(images::list))
        .route("/v1/images", post().to(images::push))
        .route("/v1/images/prune", post().to(images::prune))
        .route("/v1/images/{name}", delete().to(images::remove))
        .route("/v1/registries", get().to(registries::list))
        .route("/v1/registries", post().to(registries::login))
        .route("/v1/registries/logout", post().to(registries::logout))
        .route("/v1/configs/{name}/value", get().to(secrets_configs::value))
        .route("/v1/status", get().to(status::status))
        .route("/v1/nodes", get().to(nodes::list))
        .route("/v1/nodes/join-tokens", post().to(nodes::issue_join_token))
        .route("/v1/nodes/{name}/remove", post().to(nodes::remove))
        .route("/v1/nodes/{name}/cordon", post().to(nodes::cordon))
        .route("/v1/nodes/{name}/uncordon", post().to(nodes::uncordon))
        .route("/v1/nodes/{name}/drain", post().to(nodes::drain))
        .route("/v1/nodes/{name}/labels", post().to(nodes::label))
        .route("/v1/volumes", get().to(volumes::list))
        .route("/v1/volumes/{name}", delete().to(volumes::remove))
        .route("/v1/volumes/{name}/adopt", post().to(volumes::adopt))
        .route("/v1/routes", get().to(ingress_routes::list))
        .route("/v1/routes/{domain}", get().to(ingress_routes::inspect))
        .route("/v1/certificates", get().to(certificates::list))
        .route("/v1/certificates/{domain}", get().to(certificates::inspect))
        .route("/v1/networks", get().to(networks::list_in_use))
        .route("/v1/audit", get().to(audit::list))
        .route("/v1/replicas", get().to(replicas::list))
        .route("/v1/replicas/{id}", get().to(replicas::inspect))
        .route("/v1/restart", post().to(replicas::restart))
        .route("/v1/why", get().to(why::why))
        .route("/v1/logs", get().to(logs::logs));
    for all in ["/v1/secrets", "/v1/configs"] {
        let one = format!("{all}/{{name}}");
        config
            .route(all, get().to(secrets_configs::list))
            .route(&one, get().to(secrets_configs::inspect))
            .route(&one, post().to(secrets_configs::create))
            .route(&one, delete().to(secrets_configs::remove))
            .route(&format!("{one}/rotate"), post().to(secrets_configs::rotate));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestDaemon;
    use actix_web::http::StatusCode;
    use actix_web::test;
    use std::collections::BTreeSet;

    /// Sends a request to a daemon that is not in a cluster, and returns status and body.
    async fn call(method: &str, path: &str) -> (StatusCode, String) {
        let api = Data::new(Api::new(TestDaemon::uninitialized().cluster()));
        let app = App::new().app_data(api).configure(routes);
        let app = test::init_service(app.default_service(web::to(unknown_endpoint))).await;
        let request = test::TestRequest::with_uri(path).method(method.parse().unwrap());
        let response = test::call_service(&app, request.to_request()).await;
        let status = response.status();
        let body = test::read_body(response).await;
        (status, String::from_utf8_lossy(&body).into_owned())
    }

    #[actix_web::test]
    async fn every_documented_endpoint_has_a_route() {
        let mut seen = BTreeSet::new();
        for (method, path, _) in openapi::ENDPOINTS {
            assert!(seen.insert((method, path)), "{method} {path} is described twice");
            let filled = path.replace("{id}", "x").replace("{name}", "x");
            let filled = if filled == "/v1/logs" { "/v1/logs?target=x".into() } else { filled };
            let (_, body) = call(&method.to_uppercase(), &filled).await;
            assert!(!body.contains("there is no endpoint"), "{method} {path}: {body}");
        }
    }

    #[actix_web::test]
    async fn before_init_only_a_few_endpoints_work() {
        for path in ["/healthz", "/v1/version", "/v1/cluster", "/v1/openapi.json"] {
            assert_eq!(call("GET", path).await.0, StatusCode::OK, "{path}");
        }
        for path in ["/v1/status", "/v1/nodes", "/v1/deployments", "/v1/audit"] {
            let (status, body) = call("GET", path).await;
            assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{path}");
            assert!(body.contains(r#""code":"cluster_uninitialized""#), "{body}");
        }
    }

    #[actix_web::test]
    async fn an_unknown_path_is_not_found() {
        let (status, body) = call("GET", "/v1/nope").await;
        assert_eq!(status, StatusCode::NOT_FOUND);
        assert!(body.contains("there is no endpoint GET /v1/nope"), "{body}");
    }

    #[actix_web::test]
    async fn the_log_of_an_ended_container_cannot_be_followed() {
        let (_, body) = call("GET", "/v1/logs?target=x&previous=true&follow=true").await;
        assert!(body.contains(r#""code":"validation_failed""#), "{body}");
    }
}
