//! Handlers that describe the daemon itself and need no cluster.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use actix_web::web::Bytes;
use flate2::read::DeflateDecoder;
use jaco_endpoints::view::VersionView;
use jaco_endpoints::{GetHealth, GetOpenApi, GetReadiness, GetVersion};
use jaco_model::{ErrorCode, Fault};
use std::sync::Arc;

/// The body of a successful health check.
const HEALTHY: &str = "ok\n";

impl Handle for GetHealth {
    async fn handle(self, _: Arc<Api>, _: RequestContext) -> ApiResult<Bytes> {
        Ok(HEALTHY.into())
    }
}

impl Handle for GetReadiness {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Bytes> {
        // Anyone may ask, so every cause has the same answer.
        if api.require_member().is_ok() && api.missing_leader().is_none() {
            Ok(HEALTHY.into())
        } else {
            Err(Fault::new(ErrorCode::NoLeader, "this node is not ready").into())
        }
    }
}

impl Handle for GetVersion {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<VersionView> {
        Ok(api.config.version.clone())
    }
}

impl Handle for GetOpenApi {
    async fn handle(self, _: Arc<Api>, _: RequestContext) -> ApiResult<Bytes> {
        let compressed = include_bytes!(concat!(env!("OUT_DIR"), "/openapi.deflate"));
        let document = std::io::read_to_string(DeflateDecoder::new(compressed.as_slice()));
        Ok(document.map_err(|error| Fault::new(ErrorCode::Internal, error.to_string()))?.into())
    }
}
