//! Handlers for `/healthz` and `/v1/version`, which need no cluster.

use crate::context::Api;
use actix_web::HttpResponse;
use actix_web::web::Data;

/// `GET /healthz`: succeeds as long as the process serves requests.
pub(crate) async fn health() -> HttpResponse {
    HttpResponse::Ok().body("ok\n")
}

/// `GET /v1/version`
pub(crate) async fn version(api: Data<Api>) -> HttpResponse {
    HttpResponse::Ok().json(api.config.version.clone())
}
