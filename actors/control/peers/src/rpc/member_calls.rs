//! The calls that consensus and failure detection need, and those whose payload is a type of the model.
//! Other calls are declared beside their handlers.

use std::time::Duration;

use jaco_liveness_core::Heartbeat;
use jaco_model::Fault;
use jaco_model::command::Reply;
use jaco_model::request_hold::{Quiesce, RunningRequests};
use jaco_wire::peer::Method;
use serde::{Deserialize, Serialize};

use crate::rpc::call::{Call, DecodeError, Empty, Payload};

/// Proposes an encoded log entry on the leader.
#[derive(Debug)]
pub struct Forward(pub Vec<u8>);

/// The leader's reply to a forwarded command.
#[derive(Debug, Serialize, Deserialize)]
pub struct ForwardReply {
    /// The command's log index, or 0 if nothing was written.
    pub index: u64,
    pub result: Result<Reply, Fault>,
}

impl Call for Forward {
    const METHOD: Method = Method::Forward;
    const TIMEOUT: Duration = Duration::from_secs(10);
    type Reply = ForwardReply;
}

impl Payload for Forward {
    fn encode(self) -> Vec<u8> {
        self.0
    }

    fn decode(bytes: Vec<u8>) -> Result<Forward, DecodeError> {
        Ok(Forward(bytes))
    }
}

/// Asks the leader for the log index that a linearizable read must wait for.
#[derive(Debug)]
pub struct ReadIndex;

impl Call for ReadIndex {
    const METHOD: Method = Method::ReadIndex;
    const TIMEOUT: Duration = Duration::from_secs(3);
    type Reply = u64;
}

impl Payload for ReadIndex {
    fn encode(self) -> Vec<u8> {
        Vec::new()
    }

    fn decode(_: Vec<u8>) -> Result<ReadIndex, DecodeError> {
        Ok(ReadIndex)
    }
}

/// A liveness probe, and its reply.
#[derive(Debug)]
pub struct Ping(pub Heartbeat);

impl Call for Ping {
    const METHOD: Method = Method::Ping;
    /// Far above the timeout of the liveness core, for which a late reply is a sign of life.
    const TIMEOUT: Duration = Duration::from_secs(10);
    type Reply = Ping;
}

impl Payload for Ping {
    fn encode(self) -> Vec<u8> {
        Heartbeat::encode(&self.0)
    }

    fn decode(bytes: Vec<u8>) -> Result<Ping, DecodeError> {
        Ok(Ping(Heartbeat::decode(&bytes)?))
    }
}

/// Notifies a node that it was removed from the cluster.
#[derive(Debug)]
pub struct Removed;

impl Call for Removed {
    const METHOD: Method = Method::Removed;
    const TIMEOUT: Duration = Duration::from_secs(3);
    type Reply = Empty;
}

impl Payload for Removed {
    fn encode(self) -> Vec<u8> {
        Vec::new()
    }

    fn decode(_: Vec<u8>) -> Result<Removed, DecodeError> {
        Ok(Removed)
    }
}

impl Call for Quiesce {
    const METHOD: Method = Method::Quiesce;
    /// Well below `QUIESCE_LASTS`, so that a silent node lets no hold on another node lapse.
    const TIMEOUT: Duration = Duration::from_millis(500);
    type Reply = RunningRequests;
}
