//! Handlers for the images in the content store.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, not_found};
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_endpoints::view::{ImageView, PrunedView, PushRequest};
use jaco_endpoints::{ListImages, PruneImages, PushImage, RemoveImage};
use jaco_model::WallMs;
use jaco_model::command::ResourceChange;
use jaco_model::entity::StoredImage;
use jaco_model::image::familiar;
use jaco_state::State;
use std::sync::Arc;

/// Images whose holders are queried concurrently.
const AT_ONCE: usize = 16;

impl Handle for ListImages {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<Vec<ImageView>> {
        let state = api.state()?;
        let mut rows = stream::iter(state.images.values())
            .map(|image| views(&api, image))
            .buffered(AT_ONCE)
            .try_concat()
            .await?;
        rows.sort_by(|a, b| a.reference.cmp(&b.reference));
        Ok(rows)
    }
}

impl Handle for PushImage {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<Vec<ImageView>> {
        api.require_member()?;
        let request = request.with_body(&self.body);
        let prepare = async {
            let images = &api.images;
            let mut rows = Vec::new();
            let stored = match self.body {
                PushRequest::Engine { reference, id } => {
                    vec![images.push(&reference, id.as_deref()).await?]
                }
                PushRequest::Archive(content) => images.load(content).await?,
                PushRequest::Unnamed { reference, content } => {
                    vec![images.load_unnamed(&reference, content).await?]
                }
            };
            // An archive may hold several images. The last command completes the request.
            let mut last = None;
            for image in stored {
                rows.extend(views(&api, &image).await?);
                if let Some(earlier) = last.replace(ResourceChange::StoreImage(image)) {
                    api.propose_extra(&request, earlier.into()).await?;
                }
            }
            Ok((last.unwrap_or(ResourceChange::RemoveImages(Vec::new())).into(), rows))
        };
        let (_, rows) = api.write(&request, prepare).await?;
        Ok(rows)
    }
}

impl Handle for RemoveImage {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<PrunedView> {
        let state = api.state()?;
        let name = self.name;
        let prepare = async {
            let Some(image) = state.image_by_reference(&name) else {
                let message = format!("the cluster stores no image {name}");
                return Err(not_found("image", &name, message).into());
            };
            let command = ResourceChange::RemoveImageName(name.clone()).into();
            let is_gone = !api.preview(&command)?.images.contains_key(&image.digest);
            Ok((command, pruned(&state, Vec::from_iter(is_gone.then(|| image.digest.clone())))))
        };
        let (_, view) = api.write(&request, prepare).await?;
        release(&api, &state, view).await
    }
}

impl Handle for PruneImages {
    async fn handle(self, api: Arc<Api>, request: RequestContext) -> ApiResult<PrunedView> {
        let state = api.state()?;
        let params = self.body;
        let unused =
            state.unused_images(WallMs(params.before.unwrap_or(u64::MAX)), params.all_unused);
        let view = pruned(&state, unused.clone());
        if params.dry_run {
            return Ok(view);
        }
        let prepare = async { Ok((ResourceChange::RemoveImages(unused).into(), view)) };
        let (_, view) = api.write(&request.with_body(&params), prepare).await?;
        release(&api, &state, view).await
    }
}

fn pruned(before: &State, removed: Vec<String>) -> PrunedView {
    let images = removed.iter().filter_map(|digest| before.images.get(digest));
    PrunedView { freed_bytes: images.map(|image| image.size).sum(), removed }
}

/// Lets the nodes free the space of removed images soon, and responds.
async fn release(api: &Api, before: &State, view: PrunedView) -> ApiResult<PrunedView> {
    let images = view.removed.iter().filter_map(|digest| before.images.get(digest));
    api.images.release(images.map(|image| image.content.clone()).collect()).await;
    Ok(view)
}

async fn views(api: &Api, image: &StoredImage) -> ApiResult<Vec<ImageView>> {
    let state = api.state()?;
    let holders = api.content.holders(&image.content).await;
    let mut nodes: Vec<_> = holders.iter().map(|node| jaco_state::host_of(&state, node)).collect();
    nodes.sort();
    let names = image
        .references
        .iter()
        .map(|reference| familiar(reference))
        .chain(image.references.is_empty().then_some("<none>"));
    let view = |name: &str| ImageView {
        reference: name.to_owned(),
        digest: image.digest.clone(),
        size_bytes: image.size,
        nodes: nodes.clone(),
        used_by: state.image_users(&image.digest).iter().map(ToString::to_string).collect(),
    };
    Ok(names.map(view).collect())
}
