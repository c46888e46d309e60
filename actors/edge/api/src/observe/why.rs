//! `GET /v1/why`: explains why the actual state differs from the desired one.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::ApiResult;
use jaco_endpoints::Why;
use jaco_endpoints::view::{WhyStep, WhyView};
use jaco_model::Fault;
use jaco_state::State;
use std::sync::Arc;

impl Handle for Why {
    async fn handle(self, api: Arc<Api>, _: RequestContext) -> ApiResult<WhyView> {
        let (state, stale) = api.shown(api.state()?);
        let mut view = api.backend.why(state.clone(), self.query).await?;
        if let Some(cause) = stale {
            mark_entry_unknown(&mut view, &state, &cause);
            mark_standbys_unknown(&mut view, &cause);
            put_first(&mut view, &cause);
        }
        Ok(view)
    }
}

/// Replaces the finding about the entry, which a majority elsewhere may have moved.
fn mark_entry_unknown(view: &mut WhyView, state: &State, cause: &Fault) {
    for step in view.chain.iter_mut().filter(|step| step.step == "entry") {
        step.ok = false;
        step.code = Some(cause.code.to_string());
        step.detail = jaco_api_core::entry::last_known(state);
    }
}

/// Withdraws the good findings about standbys, which only a leader records and promotes.
fn mark_standbys_unknown(view: &mut WhyView, cause: &Fault) {
    for step in view.chain.iter_mut().filter(|step| step.step == "standby" && step.ok) {
        step.ok = false;
        step.warning = true;
        step.code = Some(cause.code.to_string());
        step.detail =
            format!("no standby takes over without a leader; last known: {}", step.detail);
    }
}

/// Makes the missing leader the first broken step, because the others rest on an old state.
fn put_first(view: &mut WhyView, cause: &Fault) {
    let detail = format!("{}, so its state may be out of date", cause.message);
    view.ok = false;
    view.waiting = Some(false);
    view.finding = Some(detail.clone());
    let headline = "unknown beyond leader";
    view.summary = format!("{headline}: {detail}");
    view.headline = Some(headline.to_owned());
    let hint = cause.detail("hint").unwrap_or("try again in a few seconds, or on another node");
    view.hint = Some(hint.to_owned());
    let step = WhyStep {
        step: "leader".to_owned(),
        ok: false,
        warning: false,
        ts: None,
        code: Some(cause.code.to_string()),
        detail,
        source: "state".to_owned(),
    };
    view.chain.insert(0, step);
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::ErrorCode;

    #[test]
    fn a_standby_is_not_ok_without_a_leader() {
        let intact = |step: &str| WhyStep { step: step.to_owned(), ok: true, ..WhyStep::default() };
        let mut view =
            WhyView { chain: vec![intact("manifest"), intact("standby")], ..WhyView::default() };
        mark_standbys_unknown(&mut view, &Fault::new(ErrorCode::QuorumLost, "no majority"));
        let marks = Vec::from_iter(view.chain.iter().map(|step| (step.ok, step.warning)));
        assert_eq!(marks, [(true, false), (false, true)]);
    }

    #[test]
    fn the_entry_is_unknown_without_a_leader() {
        let intact = |step: &str| WhyStep {
            step: step.to_owned(),
            ok: true,
            warning: false,
            ts: None,
            code: None,
            detail: "a has 192.0.2.50 on eth0".to_owned(),
            source: "state".to_owned(),
        };
        let mut view =
            WhyView { chain: vec![intact("entry"), intact("dns")], ..WhyView::default() };
        let cause = Fault::new(ErrorCode::NoLeader, "no leader");
        mark_entry_unknown(&mut view, &State::default(), &cause);
        let entry = &view.chain[0];
        assert_eq!((entry.ok, entry.code.as_deref()), (false, Some("no_leader")));
        assert!(entry.detail.contains("may have moved"), "{}", entry.detail);
        assert!(view.chain[1].ok);
    }
}
