//! `GET /v1/events`: filters and follows the cluster's events.
//!
//! Every node has the same events, so a client can continue on any node after the `position` of its
//! last page. A position before the latest [`State::EVENTS_KEPT`] events means a gap.

use crate::server::context::{Api, Handle};
use crate::server::request::RequestContext;
use crate::server::response::{ApiResult, not_found};
use crate::server::stream::Watched;
use crate::server::target::Target;
use futures_util::{StreamExt, stream};
use jaco_endpoints::{EventPage, EventView, EventsQuery, ListEvents};
use jaco_model::access::Rights;
use jaco_model::entity::{ClusterEvent, EventId, EventType};
use jaco_model::{ErrorCode, Fault, WallMs};
use jaco_state::State;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::time::Duration;

/// The longest pause between two pages, so that a client can tell a quiet cluster from a lost node.
const PAGE_EVERY: Duration = Duration::from_secs(2);

impl Handle for ListEvents {
    async fn handle(
        self,
        api: Arc<Api>,
        request: RequestContext,
    ) -> ApiResult<Watched<EventPage, EventPage>> {
        api.state()?;
        let follows = self.query.follow;
        let mut reader = Reader::new(self.query, request.caller.rights)?;
        reader.check_start(&api).await?;
        let first = reader.read(&api.states.unfiltered(), api.missing_leader());
        if !follows {
            return Ok(Watched::Once(first));
        }
        let states = api.states.clone();
        let later = stream::unfold((reader, states, api), |(mut reader, mut states, api)| async {
            states.settled_within(PAGE_EVERY).await?;
            let page = reader.read(&states.unfiltered(), api.missing_leader());
            Some((page, (reader, states, api)))
        });
        Ok(Watched::Stream(stream::iter([first]).chain(later).boxed_local()))
    }
}

/// A caller's selection of events, and its position among them.
struct Reader {
    rights: Rights,
    target: Option<String>,
    /// Empty selects all.
    kinds: Vec<EventType>,
    since: Option<WallMs>,
    until: Option<WallMs>,
    after: Option<EventId>,
}

impl Reader {
    fn new(query: EventsQuery, rights: Rights) -> Result<Reader, Fault> {
        let after = query.after.as_deref().map(str::parse).transpose();
        let after = after.map_err(|message: String| Fault::new(ErrorCode::Usage, message))?;
        let kinds =
            query.kinds.iter().flat_map(|list| list.split(',')).filter(|kind| !kind.is_empty());
        let kinds = kinds.map(parse_type).collect::<Result<_, _>>()?;
        let since = query.since.map(WallMs);
        // Events show whole seconds, and a range must include the one whose time it names.
        let until = query.until.map(|until| WallMs((until - until % 1_000).saturating_add(999)));
        if let (Some(since), Some(until)) = (since, until)
            && since > until
        {
            let message = format!("since ({since}) is later than until ({until})");
            return Err(Fault::new(ErrorCode::Usage, message));
        }
        Ok(Reader { rights, target: query.target, kinds, since, until, after })
    }

    /// Rejects a target or a position that the cluster has never had.
    async fn check_start(&self, api: &Api) -> ApiResult<()> {
        let state = api.states.unfiltered();
        let Some(after) = self.after else {
            let is_known = state.events.values().any(|event| self.concerns(event));
            if !is_known && let Some(target) = &self.target {
                Target::parse(&*api.state()?, target)?;
            }
            return Ok(());
        };
        // This node may lag behind the one that the position is from.
        if after > newest(&state) {
            api.read(true).await?;
        }
        if after > newest(&api.states.unfiltered()) {
            let message = format!("this cluster has no event {after}");
            return Err(not_found("event", &after.to_string(), message).into());
        }
        Ok(())
    }

    /// Returns the next page of the whole state, and advances.
    fn read(&mut self, state: &State, stale: Option<Fault>) -> EventPage {
        let gap = self.gap(state);
        let after = self.after.unwrap_or_default();
        // Later pages are not filtered by `since`, because the caller's clock may be ahead.
        let since = self.since.take().unwrap_or_default();
        let times = since..=self.until.unwrap_or(WallMs(u64::MAX));
        let later =
            state.events.range((Excluded(after), Unbounded)).map(|(_, event)| event.as_ref());
        let events = later.filter(|event| times.contains(&event.ts) && self.concerns(event));
        let events =
            events.filter(|event| self.kinds.is_empty() || self.kinds.contains(&event.kind));
        let events = events.map(|event| EventView::from(&state.shown_event(&self.rights, event)));
        let events = events.collect();
        let position = self.after.insert(after.max(newest(state))).to_string();
        EventPage { events, position, gap, stale }
    }

    /// Returns true if the caller may see the event, and it is about the target.
    fn concerns(&self, event: &ClusterEvent) -> bool {
        let Some(deployment) = &event.deployment else {
            return self.target.is_none() && self.rights.reads_all();
        };
        let is_target = |target: &str| match target.split_once('/') {
            Some((name, service)) => {
                deployment.as_str() == name
                    && event.service.as_ref().is_some_and(|name| name.as_str() == service)
            }
            None => {
                deployment.as_str() == target
                    || event.replica.as_ref().is_some_and(|replica| replica.as_str() == target)
                    || event
                        .instance
                        .as_ref()
                        .is_some_and(|instance| instance.to_string() == target)
            }
        };
        self.rights.reads(deployment) && self.target.as_deref().is_none_or(is_target)
    }

    /// Returns the warning if the next page may lack events that are no longer kept.
    fn gap(&self, state: &State) -> Option<Fault> {
        let (oldest, _) = state.events.get_min()?;
        let complete_from = state.events.keys().nth_back(State::EVENTS_KEPT - 1);
        let message = match (self.after, complete_from) {
            (None, None) => return None,
            (None, Some(&first)) => thinned_out(state, first, self.since?)?,
            (Some(after), Some(&first)) if after < first => {
                thinned_out(state, first, self.since.unwrap_or_default())?
            }
            (Some(after), _) if after < *oldest || state.events.contains_key(&after) => {
                return None;
            }
            (Some(after), _) => {
                format!("events may be missing: {after} is not in this history of the cluster")
            }
        };
        Some(Fault::new(ErrorCode::ResyncRequired, message))
    }
}

/// Says which events from `since` on may have been dropped. None was from `complete_from` on.
fn thinned_out(state: &State, complete_from: EventId, since: WallMs) -> Option<String> {
    let times = || state.events.range(..=complete_from).map(|(_, event)| event.ts);
    let (earliest, latest) = (times().min()?, times().max()?);
    if since > latest {
        return None;
    }
    let mut message = format!(
        "events before {latest} may be missing: the cluster keeps its last {}, and only the rarer \
         of earlier ones",
        State::EVENTS_KEPT
    );
    if since < earliest {
        message += &format!("; it has none from before {earliest}");
    }
    Some(message)
}

/// Returns the id of the last event, or the position before the first.
fn newest(state: &State) -> EventId {
    state.events.get_max().map(|(id, _)| *id).unwrap_or_default()
}

fn parse_type(name: &str) -> Result<EventType, Fault> {
    EventType::ALL.into_iter().find(|kind| kind.as_str() == name).ok_or_else(|| {
        let names = EventType::ALL.map(EventType::as_str);
        let message = format!("{name:?} is not a type of event: {}", names.join(", "));
        Fault::new(ErrorCode::Usage, message).suggesting(name, names)
    })
}
