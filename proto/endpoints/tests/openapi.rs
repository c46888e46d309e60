//! Generates `openapi.json` from the table of endpoints, and checks the table against the list of
//! the public interface. `UPDATE_GOLDEN=1` rewrites both.

#![expect(clippy::unwrap_used, reason = "test code outside #[test] functions")]

#[path = "../../../tests/interface/mod.rs"]
mod interface;

use jaco_endpoints::frame::Control;
use jaco_endpoints::reply::{Download, Json, JsonOrLines, Lines, NDJSON, Raw, Session};
use jaco_endpoints::view::ErrorBody;
use jaco_endpoints::{Access, Chunk, Chunks, Endpoint, Method, OPENAPI, Visit, visit_all};
use jaco_model::access::TokenScope::{Admin, Deploy, DeployOne, Read};
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value, json};
use std::any::{TypeId, type_name};
use std::collections::BTreeSet;

const SCHEMAS: &str = "/components/schemas";

#[test]
fn the_embedded_document_matches_the_table() {
    let text = render(&document(), 0) + "\n";
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        return std::fs::write(concat!(env!("CARGO_MANIFEST_DIR"), "/openapi.json"), text).unwrap();
    }
    let stale = text.lines().find(|line| !OPENAPI.contains(line));
    assert!(text == OPENAPI, "UPDATE_GOLDEN=1 rewrites openapi.json, which lacks {stale:?}");
}

#[test]
fn calls_and_their_parameters_stay() {
    let mut lines = BTreeSet::new();
    for (call, operation) in operations() {
        lines.insert(format!("calls: {call}"));
        for parameter in parameters_in("query", &operation) {
            lines.insert(format!("{call}: {}", parameter["name"].as_str().unwrap()));
        }
    }
    interface::check("api.txt", lines);
}

#[test]
fn a_path_has_at_most_one_parameter_and_a_query_is_flat() {
    for (call, operation) in operations() {
        assert!(parameters_in("path", &operation).count() <= 1, "{call}");
        for parameter in parameters_in("query", &operation) {
            let schema = parameter["schema"].to_string();
            assert!(!schema.contains(r#""object""#) && !schema.contains(r#""array""#), "{call}");
        }
    }
}

#[test]
fn only_reads_are_open_to_readers() {
    for (call, operation) in operations() {
        let is_open = operation["x-access"] == "public" || operation["x-access"] == "read";
        // The positions from which logs resume are too long for a query.
        assert!(!is_open || call.starts_with("GET ") || call == "POST /v1/logs/stream", "{call}");
    }
}

/// Returns each operation under a name such as `GET /v1/status`.
fn operations() -> Vec<(String, Value)> {
    let mut all = Vec::new();
    for (path, methods) in document()["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            all.push((format!("{} {path}", method.to_uppercase()), operation.clone()));
        }
    }
    all
}

fn parameters_in<'a>(place: &'a str, operation: &'a Value) -> impl Iterator<Item = &'a Value> {
    let parameters = operation["parameters"].as_array().into_iter().flatten();
    parameters.filter(move |parameter| parameter["in"] == place)
}

fn document() -> Value {
    let settings = || {
        SchemaSettings::draft2020_12().with(|settings| settings.definitions_path = SCHEMAS.into())
    };
    let mut document = Document {
        requests: settings().for_deserialize().into_generator(),
        replies: settings().for_serialize().into_generator(),
        paths: json!({}),
    };
    visit_all(&mut document);
    let error =
        json!({ "application/json": { "schema": document.replies.subschema_for::<ErrorBody>() } });
    let mut schemas = document.replies.take_definitions(true);
    for (name, schema) in document.requests.take_definitions(true) {
        let of_reply = schemas.insert(name.clone(), schema.clone());
        let is_same = of_reply.is_none_or(|of_reply| of_reply == schema);
        assert!(is_same, "{name} differs in requests and replies");
    }
    json!({
        "openapi": "3.1.0",
        "info": { "title": "JACO", "version": env!("CARGO_PKG_VERSION") },
        "paths": document.paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": { "token": {
                "type": "http",
                "scheme": "bearer",
                "description": "A token from `jaco token issue`, over TLS. An operation lists the \
                    scopes of which one is needed. `deploy:<name>` covers only that deployment, \
                    and secrets and configs of the cluster need `admin`. No token has `socket`. \
                    The unix socket needs no token.",
            } },
            "responses": { "Error": {
                "description": "An error. Its code determines the HTTP status.",
                "content": error,
            } },
            "parameters": { "IdempotencyKey": {
                "name": "Idempotency-Key",
                "in": "header",
                "description": "A write takes effect at most once per key.",
                "schema": { "type": "string", "pattern": "^[0-9a-fA-F]{32}$" },
            } },
        },
    })
}

/// Writes one line for each operation and schema, which keeps both the file and its diffs small.
fn render(value: &Value, depth: usize) -> String {
    if depth >= 3 {
        return value.to_string();
    }
    let Some(map) = value.as_object() else { return value.to_string() };
    let indent = " ".repeat(depth);
    let entry = |(key, value)| format!("{indent} {}: {}", json!(key), render(value, depth + 1));
    format!("{{\n{}\n{indent}}}", Vec::from_iter(map.iter().map(entry)).join(",\n"))
}

/// The operations so far, and the schemas that they refer to.
struct Document {
    requests: SchemaGenerator,
    replies: SchemaGenerator,
    paths: Value,
}

impl<E> Visit<E> for Document
where
    E: Endpoint<Query: JsonSchema, Body: JsonSchema, Reply: Content>,
{
    fn visit(&mut self) {
        let route = E::ROUTE;
        let mut parameters = path_parameters(route.path);
        parameters.extend(self.query_parameters::<E::Query>());
        if route.method != Method::Get {
            parameters.push(json!({ "$ref": "#/components/parameters/IdempotencyKey" }));
        }
        let content = E::Reply::content(route.media_type, &mut self.replies);
        let mut operation = json!({
            "operationId": type_name::<E>().rsplit("::").next(),
            "summary": E::DESCRIPTION.trim(),
            "x-access": format!("{:?}", route.access).to_lowercase(),
            "security": security(route.access),
            "parameters": parameters,
            "responses": {
                route.status.to_string(): { "description": "Success.", "content": content },
                "default": { "$ref": "#/components/responses/Error" },
            },
        });
        if let Some(body) = self.body::<E::Body>() {
            operation["requestBody"] = body;
        }
        let slot = &mut self.paths[route.path][route.method.as_str().to_lowercase()];
        assert!(slot.is_null(), "{route:?} is declared twice");
        *slot = operation;
    }
}

impl Document {
    fn query_parameters<Q: JsonSchema>(&mut self) -> Vec<Value> {
        let query = Q::json_schema(&mut self.requests).to_value();
        let required = query["required"].as_array().cloned().unwrap_or_default();
        let parameter = |(name, schema): (&String, &Value)| {
            let mut schema = schema.clone();
            // An unset parameter is left out; a query has no null.
            if let Some([kind, _null]) = schema["type"].as_array().map(Vec::as_slice) {
                schema["type"] = kind.clone();
            }
            schema.as_object_mut().unwrap().retain(|_, value| !value.is_null());
            let required = required.contains(&json!(name));
            json!({ "name": name, "in": "query", "required": required, "schema": schema })
        };
        query["properties"].as_object().into_iter().flat_map(Map::iter).map(parameter).collect()
    }

    fn body<B: JsonSchema + 'static>(&mut self) -> Option<Value> {
        if TypeId::of::<B>() == TypeId::of::<()>() {
            return None;
        }
        let is_raw = [TypeId::of::<Chunk>(), TypeId::of::<Chunks>()].contains(&TypeId::of::<B>());
        let media_type = if is_raw { "application/octet-stream" } else { "application/json" };
        let schema = self.requests.subschema_for::<B>();
        Some(json!({ "required": true, "content": { media_type: { "schema": schema } } }))
    }
}

/// Lists the alternatives that admit a caller. The empty one needs no token.
fn security(access: Access) -> Vec<Value> {
    let scopes = [Read, DeployOne("<name>".into()), Deploy, Admin];
    let admitted = scopes.iter().filter(|scope| access.admits(scope));
    match access {
        Access::Public => vec![json!({}), json!({ "token": [] })],
        Access::Host => vec![json!({ "token": ["socket"] })],
        _ => admitted.map(|scope| json!({ "token": [scope] })).collect(),
    }
}

fn path_parameters(path: &str) -> Vec<Value> {
    let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let schema = json!({ "type": "string", "minLength": 1 });
    let parameter =
        |name| json!({ "name": name, "in": "path", "required": true, "schema": schema });
    names.map(parameter).collect()
}

/// The media types of a kind of reply, each with its schema.
trait Content {
    fn content(media_type: &str, schemas: &mut SchemaGenerator) -> Value;
}

impl<T: JsonSchema> Content for Json<T> {
    fn content(media_type: &str, schemas: &mut SchemaGenerator) -> Value {
        json!({ media_type: { "schema": schemas.subschema_for::<T>() } })
    }
}

/// A stream is described as the array of its lines.
impl<L: JsonSchema> Content for Lines<L> {
    fn content(_: &str, schemas: &mut SchemaGenerator) -> Value {
        Json::<Vec<L>>::content(NDJSON, schemas)
    }
}

impl<T: JsonSchema, L: JsonSchema> Content for JsonOrLines<T, L> {
    fn content(media_type: &str, schemas: &mut SchemaGenerator) -> Value {
        let mut content = Lines::<L>::content(media_type, schemas);
        content[media_type] = json!({ "schema": schemas.subschema_for::<T>() });
        content
    }
}

impl<D> Content for Download<D> {
    fn content(media_type: &str, schemas: &mut SchemaGenerator) -> Value {
        Raw::content(media_type, schemas)
    }
}

/// A session is described by its messages. The body of its request is one line, before the frames.
impl Content for Session {
    fn content(media_type: &str, schemas: &mut SchemaGenerator) -> Value {
        Json::<Vec<Control>>::content(media_type, schemas)
    }
}

impl Content for Raw {
    fn content(media_type: &str, _: &mut SchemaGenerator) -> Value {
        json!({ media_type: {} })
    }
}
