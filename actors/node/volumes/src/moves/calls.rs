//! The calls about moves, and the methods by which the API makes them on any node.

use crate::volumes::Volumes;
use jaco_model::entity::{DataOperation, GroupKey, Part};
use jaco_model::spec::IdShift;
use jaco_model::{Fault, Millis, NodeId};
use jaco_peers::rpc::{Call, Method, Raw, StreamCall};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The data of a group, as its node has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survey {
    pub group: GroupKey,
    /// With the volumes that only an image declares.
    pub parts: Vec<MeasuredPart>,
}

/// A volume or host directory, and its size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasuredPart {
    pub part: Part,
    /// The name of the volume, or the path of the directory, as in the records of its copies.
    pub name: String,
    /// Bytes of its files, without holes.
    pub size: u64,
}

/// The answer of a node that could take the parts of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// The bytes that would be left on the fullest file system that takes a part.
    pub left: u64,
    /// The paths that have files of their own there, and that the switch would rename.
    pub in_the_way: Vec<String>,
}

/// The progress of the pass that runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveProgress {
    /// Counts from 1, since the start of the new node's daemon.
    pub pass: u32,
    pub done_bytes: u64,
    pub total_bytes: u64,
    pub bytes_per_second: u64,
}

impl Volumes {
    /// Lists and measures the data of a group on `node`, which has it. It changes nothing.
    ///
    /// # Errors
    /// Fails with each obstacle to a move that only that node can see.
    pub async fn survey_data(&self, node: &NodeId, group: &GroupKey) -> Result<Survey, Fault> {
        self.cluster.rpc().call(node, MeasureParts { measure: group.clone() }).await
    }

    /// Returns the room that `node` has for the parts.
    ///
    /// # Errors
    /// Fails with `no_space` if the parts do not fit, and with each other obstacle on that node.
    pub async fn room_after(&self, node: &NodeId, survey: &Survey) -> Result<Room, Fault> {
        self.cluster.rpc().call(node, FindRoom { room_for: survey.clone() }).await
    }

    /// Returns `None` unless a pass of the move runs, and its new node answers within a second.
    pub async fn move_progress(&self, operation: &DataOperation) -> Option<MoveProgress> {
        let call = GetProgress { operation: operation.id };
        self.cluster.rpc().call(&operation.node, call).await.ok()?
    }
}

/// Asks the node of a group for its parts and their sizes.
#[derive(Serialize, Deserialize)]
pub(super) struct MeasureParts {
    pub(super) measure: GroupKey,
}

impl Call for MeasureParts {
    const METHOD: Method = Method::SurveyData;
    /// It lists every file.
    const TIMEOUT: Duration = Duration::from_mins(10);
    type Reply = Survey;
}

/// Asks the old node of the move with this id for the parts, and to check them again.
#[derive(Serialize, Deserialize)]
pub(super) struct ListParts {
    pub(super) list: u64,
}

impl Call for ListParts {
    const METHOD: Method = Method::SurveyData;
    const TIMEOUT: Duration = Duration::from_mins(3);
    type Reply = Listing;
}

/// The facts about a group that only its old node has.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Listing {
    pub(super) parts: Vec<Part>,
    /// The host's ids of the containers' root.
    pub(super) id_shift: IdShift,
    /// The time that the containers are known to need for their stop.
    pub(super) stop_time: Millis,
}

/// Has the old node of a move start its agent. The items are pieces of the bytes that the two
/// agents exchange, and their acknowledgements.
#[derive(Serialize, Deserialize)]
pub(super) struct SendData {
    pub(super) operation: u64,
}

impl StreamCall for SendData {
    const METHOD: Method = Method::SendData;
    type Input = Raw;
    type Output = Raw;
}

/// Asks a node whether it could take the parts of a group.
#[derive(Serialize, Deserialize)]
pub(super) struct FindRoom {
    pub(super) room_for: Survey,
}

impl Call for FindRoom {
    const METHOD: Method = Method::SurveyData;
    const TIMEOUT: Duration = Duration::from_mins(3);
    type Reply = Room;
}

/// Asks the new node of a move for its progress.
#[derive(Serialize, Deserialize)]
pub(super) struct GetProgress {
    pub(super) operation: u64,
}

impl Call for GetProgress {
    const METHOD: Method = Method::MoveProgress;
    const TIMEOUT: Duration = Duration::from_secs(1);
    type Reply = Option<MoveProgress>;
}
