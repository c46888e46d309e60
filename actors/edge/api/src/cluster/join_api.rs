//! The join API: the routes of the TLS port that need no API token.
//!
//! New nodes join through it, authenticated by the join token in the request body. Existing nodes
//! use it to find out whether they were removed, or the cluster was rescued.

use crate::server::backend::BoxFuture;
use crate::server::request::read_body;
use crate::server::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::{self, Data, Payload, ServiceConfig};
use jaco_endpoints::{ADMIT_PATH, LINEAGE_PATH, STANDING_PATH, bad_request};
use jaco_model::Fault;
use std::sync::Arc;
use std::time::Duration;

/// Largest body, in bytes: a certificate request and a few facts.
const BODY_MAX: usize = 16 * 1024;

/// Handles requests to the join API. Requests and responses are JSON that this crate does not
/// parse.
pub trait JoinService: Send + Sync + 'static {
    /// Handles a join request.
    fn admit(&self, request: Vec<u8>) -> BoxFuture<Result<Vec<u8>, Fault>>;

    /// Reports whether a node is still a member. A node that was removed while offline cannot ask
    /// on the peer port, which rejects it.
    fn membership_status(&self, request: Vec<u8>) -> BoxFuture<Result<Vec<u8>, Fault>>;

    /// Reports this member's lineage. The peer port rejects the nodes of other lineages.
    fn lineage(&self, request: Vec<u8>) -> BoxFuture<Result<Vec<u8>, Fault>>;
}

pub(crate) fn add_routes(config: &mut ServiceConfig, service: Arc<dyn JoinService>) {
    config
        .app_data(Data::from(service))
        .route(ADMIT_PATH, web::post().to(admit))
        .route(LINEAGE_PATH, web::post().to(lineage))
        .route(STANDING_PATH, web::post().to(standing));
}

/// Timeout for reading a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

async fn admit(service: Data<dyn JoinService>, payload: Payload) -> ApiResult<HttpResponse> {
    let request = read(payload).await?;
    Ok(json_response(service.admit(request).await?))
}

async fn standing(service: Data<dyn JoinService>, payload: Payload) -> ApiResult<HttpResponse> {
    let request = read(payload).await?;
    Ok(json_response(service.membership_status(request).await?))
}

async fn lineage(service: Data<dyn JoinService>, payload: Payload) -> ApiResult<HttpResponse> {
    let request = read(payload).await?;
    Ok(json_response(service.lineage(request).await?))
}

/// Reads the body with limits on size and time, because the caller is not authenticated yet.
async fn read(payload: Payload) -> Result<Vec<u8>, Fault> {
    let body = tokio::time::timeout(BODY_TIMEOUT, read_body(payload, BODY_MAX)).await;
    body.map_err(|_| bad_request("body", &"timed out while reading it"))?
}

fn json_response(body: Vec<u8>) -> HttpResponse {
    HttpResponse::Ok().content_type("application/json").body(body)
}
