//! Uploads to the content store.

use crate::context::{Api, Handle};
use crate::request::RequestContext;
use crate::response::ApiResult;
use jaco_endpoints::{AddChunk, AddContent};
use jaco_model::view::ContentView;
use std::sync::Arc;

impl Handle for AddChunk {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<ContentView> {
        api.require_member()?;
        let id = api.content.add_chunk(self.body.0).await?;
        Ok(ContentView { id })
    }
}

impl Handle for AddContent {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<ContentView> {
        api.require_member()?;

        let id = api.content.add(self.body.chunks).await?;
        Ok(ContentView { id })
    }
}
