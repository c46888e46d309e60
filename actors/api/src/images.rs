//! Handlers for the images in the content store.

use crate::context::Api;
use crate::request::{RequestContext, parse_body};
use crate::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data, Path};
use futures_util::{StreamExt, TryStreamExt, stream};
use jaco_model::command::ResourceChange;
use jaco_model::entity::StoredImage;
use jaco_model::image::familiar;
use jaco_model::view::{ImageView, PruneRequest, PrunedView, PushRequest};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_state::State;

/// Images whose holders are queried concurrently.
const AT_ONCE: usize = 16;

/// `GET /v1/images`
pub(crate) async fn list(api: Data<Api>) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let mut rows = stream::iter(state.images.values())
        .map(|it| views(&api, it))
        .buffered(AT_ONCE)
        .try_concat()
        .await?;
    rows.sort_by(|a, b| a.reference.cmp(&b.reference));
    Ok(HttpResponse::Ok().json(rows))
}

/// `POST /v1/images`
pub(crate) async fn push(
    api: Data<Api>,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    api.require_member()?;
    let (images, mut rows) = (api.backend.images()?, Vec::new());
    let stored = match parse_body(&bytes)? {
        PushRequest::Engine { reference, id } => {
            vec![images.push(&reference, id.as_deref()).await?]
        }
        PushRequest::Archive(content) => images.load(content).await?,
    };
    for image in stored {
        rows.extend(views(&api, &image).await?);
        api.change_resource(&request.with_new_id()?, ResourceChange::StoreImage(image)).await?;
    }
    Ok(HttpResponse::Ok().json(rows))
}

/// `DELETE /v1/images/{name}`
pub(crate) async fn remove(
    api: Data<Api>,
    name: Path<String>,
    request: RequestContext,
) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let Some(image) = state.image_by_reference(&name) else {
        let fault = Fault::new(ErrorCode::NotFound, format!("the cluster stores no image {name}"));
        return Err(fault.with("kind", "image").with("name", name).into());
    };
    api.change_resource(&request, ResourceChange::RemoveImageName(name.into_inner())).await?;
    let is_gone = !api.state()?.images.contains_key(&image.digest);
    answer(&api, &state, Vec::from_iter(is_gone.then(|| image.digest.clone())), true).await
}

/// `POST /v1/images/prune`
pub(crate) async fn prune(
    api: Data<Api>,
    request: RequestContext,
    bytes: Bytes,
) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let PruneRequest { all_unused, before, dry_run } = parse_body(&bytes)?;
    let unused = state.unused_images(WallMs(before.unwrap_or(u64::MAX)), all_unused);
    if !dry_run {
        api.change_resource(&request, ResourceChange::RemoveImages(unused.clone())).await?;
    }
    answer(&api, &state, unused, !dry_run).await
}

async fn answer(
    api: &Api,
    before: &State,
    removed: Vec<String>,
    release: bool,
) -> ApiResult<HttpResponse> {
    let images = || removed.iter().filter_map(|digest| before.images.get(digest));
    if release {
        api.backend.images()?.release(images().map(|it| it.content.clone()).collect()).await;
    }
    Ok(HttpResponse::Ok()
        .json(PrunedView { freed_bytes: images().map(|it| it.size).sum(), removed }))
}

async fn views(api: &Api, image: &StoredImage) -> ApiResult<Vec<ImageView>> {
    let (state, holders) = (api.state()?, api.backend.content()?.holders(&image.content).await);
    let mut nodes: Vec<_> = holders.iter().map(|it| jaco_state::host_of(&state, it)).collect();
    nodes.sort();
    let names = image
        .references
        .iter()
        .map(|it| familiar(it))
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
