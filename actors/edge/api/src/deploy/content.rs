//! Uploads to the content store.

use crate::access::upload_ledger::confined_token;
use crate::deploy::apply::gather::{self, Gatherer, Goal};
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_api_core::{drop_host_claim, kept_files};
use jaco_content::ChunkOwner;
use jaco_endpoints::view::ContentView;
use jaco_endpoints::{
    AddChunk, AddChunks, AddContent, Chunks, CompareFiles, FindMissingChunks, bad_request,
};
use jaco_model::{ContentId, DeploymentName};
use std::sync::Arc;

impl Handle for FindMissingChunks {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<ContentId>> {
        api.require_member()?;
        if self.body.chunks.len() > Chunks::MAX {
            return Err(bad_request("body", &format!("it has over {} chunks", Chunks::MAX)).into());
        }
        Ok(api.content.missing_chunks(&owner(&request), self.body.chunks).await?)
    }
}

impl Handle for AddChunks {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<ContentId>> {
        api.require_member()?;
        let sizes: Vec<_> = self.body.0.iter().map(Vec::len).collect();
        api.admit_chunks(&request.caller, &sizes).await?;
        Ok(api.content.add_chunks(&owner(&request), self.body.0).await?)
    }
}

impl Handle for AddChunk {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ContentView> {
        let mut ids = AddChunks { body: Chunks(vec![self.body.0]) }.handle(api, request).await?;
        Ok(ContentView { id: ids.remove(0) })
    }
}

impl Handle for AddContent {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ContentView> {
        api.require_member()?;
        api.admit_content(&request.caller, self.body.chunks.len()).await?;
        let id = api.content.join_chunks(&owner(&request), self.body.chunks).await?;
        api.record_upload(&request.caller, &id);
        Ok(ContentView { id })
    }
}

impl Handle for CompareFiles {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<String>> {
        let name = DeploymentName::new(&self.name);
        let mut project = self.body;
        drop_host_claim(&request.caller.rights, &mut project);
        let facts = gather::facts(&api, api.state()?);
        api.check_content(&facts.state, &request.caller, project.content.values().collect())?;
        let gatherer = Gatherer::new(&api, &request.caller, &name, Goal::Preview);
        let name = name.clone();
        let (_, kept) =
            gatherer.run(facts, move |facts| kept_files::find(facts, &name, &project)).await?;
        Ok(kept.into_keys().collect())
    }
}

/// A confined token has chunks of its own.
fn owner(request: &RequestContext) -> ChunkOwner {
    confined_token(&request.caller).map(|id| ChunkOwner(id.to_string())).unwrap_or_default()
}
