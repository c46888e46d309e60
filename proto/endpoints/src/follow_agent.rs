//! The contract between the daemon and the agent that reads a commit for a follow.
//!
//! The agent's socket has these endpoints, and those of the API that an apply needs. Both sides are
//! one binary, so nothing here has to stay compatible.

use crate::Access::Authenticated;
use crate::Subject;
use crate::endpoint::{Endpoint, Visit, endpoints};
use crate::reply::Json;
use crate::request::{Body, Request};
use crate::route::{Route, get, post};
use crate::view::FollowValues;
use jaco_model::Fault;
use jaco_model::entity::FollowProject;
use serde::{Deserialize, Serialize};

/// The only argument of `jacod` in the agent.
pub const VERB: &str = "follow-agent";
/// The path of the socket in the container.
pub const SOCKET: &str = "/agent.sock";
/// The path of the commit's pack, which is read-only.
pub const PACK: &str = "/commit.pack";
/// An empty tmpfs, and the only place that the agent can write to.
pub const WORK: &str = "/work";

/// The work of one agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Task {
    pub deployment: String,
    pub url: String,
    /// The full id.
    pub commit: String,
    pub project: FollowProject,
    pub values: FollowValues,
}

/// The questions that `apply` would ask about routes from labels.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RouteRisks {
    pub risks: Vec<String>,
}

/// The error that has ended an agent's work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ending {
    /// `None` if the daemon has accepted the apply.
    pub error: Option<Fault>,
}

endpoints! {
    /// Returns the agent's task.
    GetTask {} -> Json<Task> = get("/v1/agent/task", Authenticated);
    /// Makes the apply that follows depend on an approval of these risks.
    ReportRisks { body: RouteRisks } -> Json<()> = post("/v1/agent/risks", Authenticated);
    /// Ends the task. The agent may be removed before it has the reply.
    Finish { body: Ending } -> Json<()> = post("/v1/agent/finish", Authenticated);
}
