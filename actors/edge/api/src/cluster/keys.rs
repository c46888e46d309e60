//! `POST /v1/cluster/keys/reset`: gives up the content that no member can decrypt any more.

use crate::data::volume_backups;
use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_endpoints::ResetKeys;
use jaco_endpoints::view::ResetKeysView;
use jaco_model::WallMs;
use jaco_model::command::{Command, DataChange, ResourceChange};
use jaco_queries::content_names;
use std::sync::Arc;

impl Handle for ResetKeys {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<ResetKeysView> {
        let state = api.read(true).await?;
        let store = &api.content;
        let view = ResetKeysView {
            reset: !self.body.dry_run,
            lost: Vec::from_iter(content_names(&state, |_| true)),
        };
        if self.body.dry_run {
            store.check_keys_lost().await?;
            return Ok(view);
        }
        let request = request.with_body(&self.body);
        let prepare = async {
            store.reset_keys().await?;
            // Revisions keep naming their files and images, which the next apply stores again.
            // Backup targets stay too, with their repositories, until they get their secrets again.
            let objects = state.objects.keys().cloned();
            let objects = objects.map(|key| ResourceChange::RemoveObject { key, force: true });
            let credentials =
                state.credentials.keys().cloned().map(ResourceChange::RemoveCredential);
            for change in objects.chain(credentials) {
                api.propose_extra(&request, change.into()).await?;
            }
            if state.retired_objects().next().is_some() {
                let command = volume_backups::command(DataChange::RemoveRetiredObjects);
                api.propose_extra(&request, command).await?;
            }
            if !state.secret_settings.is_empty() {
                let remove = state.secret_settings.keys().cloned().collect();
                let command = Command::ChangeSettings { set: [].into(), remove };
                api.propose_extra(&request, command).await?;
            }
            let images = state.unused_images(WallMs(u64::MAX), true);
            Ok((ResourceChange::RemoveImages(images).into(), view))
        };
        let (_, view) = api.write(&request, prepare).await?;
        Ok(view)
    }
}
