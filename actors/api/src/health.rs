//! Handlers that describe the daemon itself and need no cluster.

use crate::context::{Api, Handle};
use crate::request::RequestContext;
use crate::response::ApiResult;
use actix_web::web::Bytes;
use jaco_endpoints::{GetHealth, GetOpenApi, GetVersion, OPENAPI};
use jaco_model::view::VersionView;
use std::sync::Arc;

/// The body of a successful health check.
const HEALTHY: &str = "ok\n";

impl Handle for GetHealth {
    async fn handle(self, _: Arc<Api>, _: RequestContext) -> ApiResult<Bytes> {
        Ok(HEALTHY.into())
    }
}

impl Handle for GetVersion {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<VersionView> {
        Ok(api.config.version.clone())
    }
}

impl Handle for GetOpenApi {
    async fn handle(self, _: Arc<Api>, _: RequestContext) -> ApiResult<Bytes> {
        Ok(OPENAPI.into())
    }
}
