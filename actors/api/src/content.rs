//! Uploads to the content store.

use crate::context::Api;
use crate::request::parse_body;
use crate::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::{Bytes, Data};
use jaco_model::view::{ContentRequest, ContentView};

/// `POST /v1/content/chunks`
pub(crate) async fn add_chunk(api: Data<Api>, bytes: Bytes) -> ApiResult<HttpResponse> {
    api.require_member()?;
    let id = api.content.add_chunk(bytes.into()).await?;
    Ok(HttpResponse::Ok().json(ContentView { id }))
}

/// `POST /v1/content`
pub(crate) async fn add(api: Data<Api>, bytes: Bytes) -> ApiResult<HttpResponse> {
    api.require_member()?;
    let ContentRequest { chunks } = parse_body(&bytes)?;
    let id = api.content.add(chunks).await?;
    Ok(HttpResponse::Ok().json(ContentView { id }))
}
