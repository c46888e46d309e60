//! `GET /v1/why`: explains why the actual state differs from the desired one.

use crate::context::Api;
use crate::response::ApiResult;
use actix_web::HttpResponse;
use actix_web::web::{Data, Query};
use jaco_model::view::WhyQuestion;

/// `GET /v1/why`
pub(crate) async fn why(api: Data<Api>, question: Query<WhyQuestion>) -> ApiResult<HttpResponse> {
    let state = api.state()?;
    let view = api.backend.why(state, question.into_inner()).await?;
    Ok(HttpResponse::Ok().json(view))
}
