//! `GET /v1/openapi.json`: the OpenAPI description of the API.

use actix_web::HttpResponse;
use serde_json::{Map, Value, json};

/// Method, path and summary.
pub(crate) type Endpoint = (&'static str, &'static str, &'static str);

/// All endpoints. A test in `server.rs` checks that each has a route.
pub(crate) const ENDPOINTS: &[Endpoint] = &[
    ("get", "/healthz", "Check that the daemon responds"),
    ("get", "/metrics", "Metrics of this node in the Prometheus text format"),
    ("get", "/v1/openapi.json", "This document"),
    ("get", "/v1/version", "Version of the daemon"),
    ("get", "/v1/cluster", "The cluster, its leader and members; also works before init"),
    ("post", "/v1/cluster/init", "Make this node the first member of a new cluster"),
    (
        "post",
        "/v1/cluster/features",
        "Raise the feature level to the newest that all nodes support",
    ),
    ("post", "/v1/cluster/keys/reset", "Give up the content that no member can decrypt"),
    ("get", "/v1/cluster/settings", "Settings of the whole cluster"),
    ("post", "/v1/cluster/settings", "Change settings of the whole cluster"),
    ("post", "/v1/cluster/join", "Join the cluster of a peer, by a join token"),
    ("post", "/v1/cluster/rejoin", "Join again with an empty log under this node's identity"),
    (
        "get",
        "/v1/status",
        "Deployments and replicas; `watch` streams a snapshot per change, `consistent` asks the leader",
    ),
    ("get", "/v1/nodes", "Nodes"),
    ("post", "/v1/nodes/join-tokens", "Create a join token for one node"),
    ("post", "/v1/nodes/{name}/remove", "Start removing a node; `force` does not move replicas"),
    ("post", "/v1/nodes/{name}/cordon", "Stop placing new replicas on a node"),
    ("post", "/v1/nodes/{name}/uncordon", "Allow new replicas on a node again; ends a drain"),
    (
        "post",
        "/v1/nodes/{name}/drain",
        "Start draining a node; `force` stops replicas that fit nowhere else",
    ),
    ("post", "/v1/nodes/{name}/labels", "Change the labels of a node: `set`, `remove`"),
    ("delete", "/v1/volumes/{name}", "Remove a volume that nothing uses; `node` selects its node"),
    ("post", "/v1/volumes/{name}/adopt", "Pass a volume of a removed node to `node`"),
    ("get", "/v1/volumes", "Named volumes and the nodes that hold them"),
    ("get", "/v1/networks", "Networks in use"),
    ("get", "/v1/cluster/networks", "Networks that every deployment may join"),
    ("post", "/v1/cluster/networks", "Create a shared network"),
    ("delete", "/v1/cluster/networks/{name}", "Remove an unused shared network"),
    ("get", "/v1/images", "Images that the cluster stores"),
    ("post", "/v1/images", "Store an image of the node's engine, or those of an uploaded archive"),
    ("post", "/v1/images/prune", "Remove the stored images that no kept revision runs"),
    ("delete", "/v1/images/{name}", "Remove a name, and its image if nothing else needs that"),
    ("get", "/v1/registries", "Credentials for registries, without their secrets"),
    ("post", "/v1/registries", "Store a credential for all deployments"),
    ("post", "/v1/registries/logout", "Remove a credential"),
    ("post", "/v1/content/chunks", "Store the body as one chunk; returns its `id`"),
    ("post", "/v1/content", "Join `chunks` into content; returns its `id`"),
    ("get", "/v1/secrets", "Secrets, without values; `deployment` filters them"),
    ("get", "/v1/secrets/{name}", "One secret, without its value"),
    ("post", "/v1/secrets/{name}", "Create a secret from uploaded `content`"),
    ("post", "/v1/secrets/{name}/rotate", "Give a secret a new value and roll its users"),
    ("delete", "/v1/secrets/{name}", "Remove a secret; `force` even if it is in use"),
    ("get", "/v1/configs", "Configs, without values; `deployment` filters them"),
    ("get", "/v1/configs/{name}", "One config, without its value"),
    ("get", "/v1/configs/{name}/value", "The value of a config"),
    ("post", "/v1/configs/{name}", "Create a config from uploaded `content`"),
    ("post", "/v1/configs/{name}/rotate", "Give a config a new value and roll its users"),
    ("delete", "/v1/configs/{name}", "Remove a config; `force` even if it is in use"),
    ("get", "/v1/routes", "Routes; `domain` picks one"),
    ("get", "/v1/routes/{domain}", "The routes of a domain with their replicas"),
    ("get", "/v1/certificates", "Certificates of the ingress, by domain"),
    ("get", "/v1/certificates/{domain}", "The certificate of one domain"),
    ("get", "/v1/audit", "Audit log; `follow` streams new lines"),
    ("get", "/v1/replicas", "Replicas"),
    ("get", "/v1/replicas/{id}", "One replica with its history"),
    ("get", "/v1/deployments", "Deployments"),
    ("post", "/v1/deployments", "Apply resolved documents"),
    ("post", "/v1/plan", "Preview an apply of resolved documents"),
    ("get", "/v1/deployments/{name}", "One deployment with its documents"),
    ("delete", "/v1/deployments/{name}", "Remove a deployment; `volumes` removes its data"),
    ("get", "/v1/deployments/{name}/history", "Kept revisions, newest first"),
    ("post", "/v1/deployments/{name}/rollback", "Restore an earlier revision as a new one"),
    ("post", "/v1/deployments/{name}/scale", "Override the replica counts of the files"),
    ("get", "/v1/deployments/{name}/wait", "Stream of progress until a condition holds"),
    ("post", "/v1/restart", "Replace or restart a deployment, a service or a replica"),
    (
        "get",
        "/v1/why",
        "The chain of causes of a `subject` or `node`, of a `name` resolved `from` a replica, or of a connection `from` one `to` another",
    ),
    ("get", "/v1/logs", "Stream of log lines, merged over replicas"),
];

/// `GET /v1/openapi.json`
pub(crate) async fn openapi() -> HttpResponse {
    HttpResponse::Ok().json(document())
}

/// Builds an OpenAPI 3.1 document with the paths, their path parameters and the error schema.
fn document() -> Value {
    let mut paths: Map<String, Value> = Map::new();
    for (method, path, summary) in ENDPOINTS {
        let operation = json!({
            "summary": summary,
            "parameters": parameters(path),
            "responses": {
                "200": { "description": "Done" },
                "default": {
                    "description": "Error",
                    "content": { "application/json": {
                        "schema": { "$ref": "#/components/schemas/Error" },
                    } },
                },
            },
        });
        let calls = paths.entry(*path).or_insert_with(|| json!({}));
        calls[method] = operation;
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "JACO", "version": env!("CARGO_PKG_VERSION") },
        "paths": paths,
        "components": { "schemas": { "Error": error_schema() } },
    })
}

fn parameters(path: &str) -> Vec<Value> {
    let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let parameter = |name| json!({ "name": name, "in": "path", "required": true, "schema": { "type": "string" } });
    names.map(parameter).collect()
}

fn error_schema() -> Value {
    let codes: Vec<&str> = jaco_model::ErrorCode::ALL.iter().map(|code| code.as_str()).collect();
    json!({
        "type": "object",
        "required": ["error"],
        "properties": { "error": {
            "type": "object",
            "required": ["code", "message"],
            "properties": {
                "code": { "type": "string", "enum": codes },
                "message": { "type": "string" },
                "details": { "type": "object", "additionalProperties": { "type": "string" } },
            },
        } },
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{audit, deployments, ingress_routes, logs, replicas, status, wait};
    use actix_web::web::Query;
    use jaco_model::view::WhyQuestion;
    use serde::de::DeserializeOwned;

    /// Extracts an endpoint's query parameters from serde's error for an unknown field.
    fn query<T: DeserializeOwned>(call: &str) -> Vec<String> {
        let error = Query::<T>::from_query("?=").err().unwrap().to_string();
        let names = error.split('`').skip(3).step_by(2);
        names.map(|name| format!("{call}: {name}")).collect()
    }

    #[test]
    fn calls_and_their_parameters_stay() {
        let calls = ENDPOINTS
            .iter()
            .map(|(method, path, _)| format!("calls: {} {path}", method.to_uppercase()));
        let parameters = [
            query::<status::StatusQuery>("GET /v1/status"),
            query::<replicas::ReplicasQuery>("GET /v1/replicas"),
            query::<audit::AuditQuery>("GET /v1/audit"),
            query::<deployments::DeploymentQuery>("GET /v1/deployments/{name}"),
            query::<wait::WaitQuery>("GET /v1/deployments/{name}/wait"),
            query::<deployments::DeleteQuery>("DELETE /v1/deployments/{name}"),
            query::<ingress_routes::RoutesQuery>("GET /v1/routes"),
            query::<crate::secrets_configs::ObjectQuery>("DELETE /v1/secrets/{name}"),
            query::<logs::LogsQuery>("GET /v1/logs"),
            query::<WhyQuestion>("GET /v1/why"),
        ];
        crate::interface::check("api.txt", calls.chain(parameters.concat()).collect());
    }
}
