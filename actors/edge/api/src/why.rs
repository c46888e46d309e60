//! `GET /v1/why`: explains why the actual state differs from the desired one.

use crate::context::{Api, Handle};
use crate::request::RequestContext;
use crate::response::ApiResult;
use jaco_endpoints::Why;
use jaco_endpoints::view::{WhyStep, WhyView};
use jaco_model::Fault;
use std::sync::Arc;

impl Handle for Why {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<WhyView> {
        let (state, stale) = api.shown(api.state()?);
        let mut view = api.backend.why(state, self.query).await?;
        if let Some(cause) = stale {
            put_first(&mut view, &cause);
        }
        Ok(view)
    }
}

/// Makes the missing leader the first broken step, because the others rest on an old state.
fn put_first(view: &mut WhyView, cause: &Fault) {
    let detail = format!("{}, so its state may be out of date", cause.message);
    view.ok = false;
    view.summary = format!("unknown beyond leader: {detail}");
    let hint = cause.detail("hint").unwrap_or("try again in a few seconds, or on another node");
    view.hint = Some(hint.to_owned());
    let step = WhyStep {
        step: "leader".to_owned(),
        ok: false,
        ts: None,
        code: Some(cause.code.to_string()),
        detail,
        source: "state".to_owned(),
    };
    view.chain.insert(0, step);
}
