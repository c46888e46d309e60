//! The calls about standbys, and the methods by which the API and the daemon make them.

use super::{held_back, interrupted, lock, now};
use crate::moves::MoveProgress;
use crate::parts::subpath_of;
use crate::volumes::Volumes;
use jaco_model::entity::{GroupKey, Part};
use jaco_model::spec::IdShift;
use jaco_model::{Fault, Millis, NodeId, WallMs};
use jaco_peers::rpc::{Call, Method, Raw, StreamCall};
use jaco_volumes_core::{PointRequest, cut_wal_within};
use jaco_wire::agent::WalReply;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::sleep;

/// A standby, as its own node sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StandbyStatus {
    /// The cluster time up to which the copies have all writes. `None` until they are whole.
    pub as_of: Option<WallMs>,
    /// The time since then.
    pub age: Option<Millis>,
    /// The highest age that this daemon has seen in the last hour.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worst_age: Option<Millis>,
    /// PostgreSQL's WAL is shipped between points.
    pub follows_log: bool,
    /// The reason why the WAL of a PostgreSQL in the group is not shipped.
    #[serde(rename = "log_obstacle")]
    pub wal_obstacle: Option<String>,
    /// The later time of the WAL, if a promotion would use all of it.
    #[serde(rename = "log_as_of", default, skip_serializing_if = "Option::is_none")]
    pub wal_as_of: Option<WallMs>,
    /// The reason why it is not refreshed more often, with the remedy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_back: Option<String>,
    /// The pass that runs while the copies are filled.
    pub progress: Option<MoveProgress>,
    /// The error that keeps the copies from being refreshed.
    pub fault: Option<Fault>,
}

impl Volumes {
    /// Asks `node` about its standby of a group, which needs no leader. Returns `None` if the node has
    /// no such standby, or does not answer within a second.
    pub async fn standby_status(&self, node: &NodeId, group: &GroupKey) -> Option<StandbyStatus> {
        let call = GetStandby { group: group.clone() };
        self.cluster.rpc().call(node, call).await.ok()?
    }

    /// Returns the standbys on this node.
    pub fn own_standbys(&self) -> Vec<(GroupKey, StandbyStatus)> {
        let state = self.state();
        let with_status = |group: &GroupKey| Some((group.clone(), self.own_standby(group)?));
        state.standbys.keys().filter_map(with_status).collect()
    }

    pub(super) fn own_standby(&self, group: &GroupKey) -> Option<StandbyStatus> {
        let state = self.state();
        let place = state.standbys.get(group)?.place.as_ref()?;
        if self.cluster.me().as_ref() != Some(&place.node) {
            return None;
        }
        let memory = self.standbys.held(place.id);
        let held = lock(&memory);
        let as_of = held.tracker.as_of;
        // Before this daemon's first refresh, only the cluster's clock tells the age.
        let by_wall = as_of.map(|as_of| Millis(self.cluster.now().0.saturating_sub(as_of.0)));
        let spec = state.standby_spec_of(&group.deployment, &group.service);
        let cut = spec.and_then(|spec| cut_wal_within(group, spec)).unwrap_or(Millis(0));
        let is_used = |wal_time: &WallMs| {
            as_of.is_some_and(|as_of| wal_time.0.saturating_sub(as_of.0) > cut.0)
        };
        let by_limit =
            held.tracker.fault().and_then(|fault| held_back::by_limit(&state, group, fault));
        Some(StandbyStatus {
            as_of,
            age: held.tracker.freshness.age(now()).map(Millis::from).or(by_wall),
            worst_age: held.worst_age.get(now()).map(Millis::from),
            // The last point keeps the WAL that it has, also once no further pages arrive.
            follows_log: held.tracker.is_wal_shipped && held.wal_obstacle.is_none(),
            wal_obstacle: held.wal_obstacle.clone(),
            wal_as_of: held.wal_time.filter(is_used),
            held_back: by_limit.or_else(|| held.held_back.clone()),
            progress: held.progress,
            fault: held.tracker.fault().or(held.wal_fault.as_ref()).cloned(),
        })
    }

    pub(super) fn feed_status(&self, key: &GroupKey) -> FeedStatus {
        let state = self.state();
        let feed = self.standbys.feed(key);
        let scheduler = lock(&feed.scheduler);
        let held_back = state.group(key).and_then(|group| {
            let brake =
                self.pauses.with(key, |pauses| scheduler.brake(&state, &group, pauses, now()))?;
            let busy_file = scheduler
                .held_back_by
                .as_ref()
                .map(|file| held_back::by_file(file, &subpath_of(&state, key, &file.part)));
            Some(held_back::by_brake(&brake, &group.capture, busy_file))
        });
        let wal_obstacle = scheduler.wal.obstacle.clone();
        FeedStatus { fault: scheduler.fault.clone(), wal_obstacle, held_back }
    }

    /// Sends the rest of a group that was stopped on this node, and returns once its standby has it.
    /// It waits for a standby that is not connected, so the caller limits the time. Call it before
    /// [`Volumes::close`].
    ///
    /// # Errors
    /// Fails if no point could be made, or if the connection breaks meanwhile.
    pub async fn refresh_standby(&self, group: &GroupKey) -> Result<(), Fault> {
        let mut request = PointRequest::First;
        loop {
            let result = self.request_point(group).await;
            request = request.after_scan(result.is_ok(), now());
            let PointRequest::SecondAt(time) = request else { return result };
            sleep(time.since(now())).await;
        }
    }

    async fn request_point(&self, group: &GroupKey) -> Result<(), Fault> {
        let feed = self.standbys.feed(group);
        let (request, outcome) = oneshot::channel();
        lock(&feed.requests).push(request);
        feed.has_news.notify_one();
        outcome.await.unwrap_or_else(|_| Err(interrupted("the connection has ended")))
    }
}

/// Asks the node of a standby for its status.
#[derive(Serialize, Deserialize)]
pub(super) struct GetStandby {
    pub(super) group: GroupKey,
}

impl Call for GetStandby {
    const METHOD: Method = Method::StandbyStatus;
    const TIMEOUT: Duration = Duration::from_secs(1);
    type Reply = Option<StandbyStatus>;
}

/// Asks the node of a group how its refreshes fare.
#[derive(Serialize, Deserialize)]
pub(super) struct GetFeed {
    pub(super) feed: GroupKey,
}

impl Call for GetFeed {
    const METHOD: Method = Method::StandbyStatus;
    const TIMEOUT: Duration = Duration::from_secs(5);
    type Reply = FeedStatus;
}

/// The facts about a standby that only its source has.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct FeedStatus {
    /// The error of the last capture, as long as no point has followed.
    pub(super) fault: Option<Fault>,
    /// As in [`StandbyStatus::wal_obstacle`].
    #[serde(rename = "log_obstacle")]
    pub(super) wal_obstacle: Option<String>,
    /// As in [`StandbyStatus::held_back`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) held_back: Option<String>,
}

/// Asks the source of the standby with this id for its parts.
#[derive(Serialize, Deserialize)]
pub(super) struct ListStandbyParts {
    pub(super) standby: u64,
}

impl Call for ListStandbyParts {
    const METHOD: Method = Method::SurveyData;
    const TIMEOUT: Duration = Duration::from_mins(3);
    type Reply = SourceParts;
}

/// The parts that a source has.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SourceParts {
    /// Each with the name under which its copies are recorded.
    pub(super) parts: Vec<(String, Part)>,
    /// The host's ids of the containers' root.
    pub(super) id_shift: IdShift,
}

/// Has the source of a standby start its agent. The items are as those of a move.
#[derive(Serialize, Deserialize)]
pub(super) struct FeedStandby {
    pub(super) standby: u64,
    /// The name of each copy, and the part by which both agents call it.
    pub(super) parts: Vec<(String, Part)>,
}

impl StreamCall for FeedStandby {
    const METHOD: Method = Method::FeedStandby;
    type Input = Raw;
    type Output = Raw;
}

/// Has the source of a standby send its streamed WAL. Each item is a result of
/// [`jaco_wal::encode_frame`]. A stream has a connection of its own, so it waits for no point.
#[derive(Serialize, Deserialize)]
pub(super) struct StreamWal {
    pub(super) standby: u64,
}

impl StreamCall for StreamWal {
    const METHOD: Method = Method::StreamWal;
    type Input = WalReply;
    type Output = Raw;
}
