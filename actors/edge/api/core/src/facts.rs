//! [`Facts`]: all that a decision knows about the cluster, and [`Need`]: a fact that it lacks.
//!
//! Which volumes, images and backups matter depends on earlier steps, and a caller must pass the
//! checks of its rights before any node or registry is asked on its behalf. So the decision names
//! the facts that it lacks. Its caller gathers them, each once, and calls it again.

use crate::backups::Listing;
use crate::inventory::{Inventories, InventoryRequest, Search};
use crate::project::Home;
use crate::request::Requester;
use jaco_endpoints::view::Login;
use jaco_model::command::{Command, Envelope, Reply};
use jaco_model::data::ImageLayout;
use jaco_model::entity::{DataDirectory, DataUpgrade, GroupKey, ImagePin, NodeStatus};
use jaco_model::spec::{PullPolicy, ServiceSpec};
use jaco_model::{ContentId, DeploymentName, Fault, NodeId, RequestId, ServiceName, WallMs};
use jaco_postgres::Major;
use jaco_postgres::upgrade::survey::Survey;
use jaco_scheduler::Cancellation;
use jaco_state::State;
use std::sync::Arc;

/// One state of the cluster, and the answers of its nodes, registries and backup targets.
#[derive(Debug, Default)]
pub struct Facts {
    pub state: Arc<State>,
    /// The clock of the deciding node.
    pub now: WallMs,
    pub cluster_time: WallMs,
    /// The deciding node's value for [`jaco_endpoints::view::ProjectFiles::host_id`].
    pub host_id: String,
    /// The deciding node, if it has the project directory.
    pub home: Option<Home>,
    /// The names of the DNS-01 providers in the deciding node's configuration.
    pub dns_providers: Vec<String>,
    /// True if two archives differ only in owners and group-write bits.
    pub same_files: Answers<FilePair, bool>,
    pub inventories: Answers<InventoryQuery, Inventories>,
    pub images: Answers<ImageQuery, Result<FoundImage, Fault>>,
    /// `None` if the image could not be read.
    pub exposed_ports: Answers<ConfigQuery, Result<Option<Vec<u16>>, Fault>>,
    pub layouts: Answers<LayoutQuery, Result<ImageLayout, Fault>>,
    pub backups: Answers<BackupQuery, Result<Listing, Fault>>,
    /// `None` if the directory has no data of PostgreSQL.
    pub versions: Answers<VersionQuery, Result<Option<Major>, Fault>>,
    pub surveys: Answers<SurveyQuery, Result<Survey, Fault>>,
    /// Set when nobody waits for the decision, which may then be incomplete.
    pub cancellation: Cancellation,
}

/// The reason why a function has returned no decision.
#[derive(Debug)]
pub enum Undecided {
    /// The request is rejected, and so is its preview.
    Refused(Fault),
    /// The function must be called again with these facts.
    Needs(Box<Need>),
}

/// Queries whose answers belong in the field of [`Facts`] with the same name.
#[derive(Debug)]
pub enum Need {
    SameFiles(Vec<FilePair>),
    Inventories(Box<InventoryQuery>),
    /// Those after a failed one need no answer.
    Images(Vec<ImageQuery>),
    ExposedPorts(Vec<ConfigQuery>),
    Layouts(Vec<LayoutQuery>),
    Backups(Vec<BackupQuery>),
    Versions(Vec<VersionQuery>),
    Survey(Box<SurveyQuery>),
}

/// The content that a revision mounts, and the upload that would replace it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilePair {
    pub current: ContentId,
    pub upload: ContentId,
}

/// One request to several nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InventoryQuery {
    pub nodes: Vec<NodeId>,
    pub request: InventoryRequest,
}

/// An image reference to resolve.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageQuery {
    pub reference: String,
    /// With `Never`, no registry is asked.
    pub policy: PullPolicy,
    pub platform: Option<String>,
    /// The pin that the service has for the same reference.
    pub current: Option<ImagePin>,
}

/// The answer to an [`ImageQuery`].
#[derive(Clone, Debug)]
pub struct FoundImage {
    pub pin: ImagePin,
    /// Explains why the registry's image was not used.
    pub warning: Option<String>,
    /// The credential that the registry has accepted.
    pub login: Option<Login>,
}

/// An image whose configuration is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigQuery {
    pub pin: ImagePin,
    pub policy: PullPolicy,
    pub platform: Option<String>,
}

impl ConfigQuery {
    pub(crate) fn of(service: &ServiceSpec, pin: &ImagePin) -> ConfigQuery {
        let container = &service.container;
        ConfigQuery {
            pin: pin.clone(),
            policy: container.pull_policy,
            platform: container.platform.clone(),
        }
    }
}

/// An image whose places for data are wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LayoutQuery {
    pub image: ConfigQuery,
    pub pull: Pull,
}

/// The effort for an image that no engine has. A preview makes none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pull {
    /// A rollback is urgent, so it only asks the nodes.
    Never,
    /// A person waits, and the apply can do without the image.
    Brief,
    Required,
}

/// A data group whose backups in a target are wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupQuery {
    pub target: String,
    pub group: GroupKey,
    /// The services under whose names the backups may be, if there are none under `group`.
    pub services: Vec<ServiceName>,
    pub purpose: ListPurpose,
}

/// The use of a list of backups, which determines how long it is awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListPurpose {
    /// The apply fails without the list.
    Restore,
    /// The list keeps a group from starting empty beside its backups.
    Search,
    /// The list adds detail to a warning.
    Forecast,
}

/// A directory on a node whose major version of PostgreSQL is wanted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionQuery {
    pub node: NodeId,
    /// The name of a volume, or the path of a host directory.
    pub name: String,
    /// The number of a retired copy, or `None` for the data in use.
    pub copy: Option<u32>,
    pub directory: DataDirectory,
}

/// A running PostgreSQL that is about to be upgraded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurveyQuery {
    pub node: NodeId,
    pub deployment: DeploymentName,
    pub upgrade: DataUpgrade,
}

/// The queries of one kind that have been answered.
#[derive(Debug)]
pub struct Answers<Query, Answer>(Vec<(Query, Answer)>);

impl Facts {
    /// Returns the inventory of each node.
    pub(crate) fn search(&self, request: InventoryRequest) -> Result<Search<'_>, Undecided> {
        let query = InventoryQuery::to_all(&self.state, request);
        if query.nodes.is_empty() {
            return Ok(Search::new(&self.state, &Inventories::new()));
        }
        Ok(Search::new(&self.state, self.ask_nodes(query)?))
    }

    pub(crate) fn ask_nodes(&self, query: InventoryQuery) -> Result<&Inventories, Undecided> {
        let answers = self.inventories.get(&query);
        answers.ok_or_else(|| Need::Inventories(Box::new(query)).into())
    }

    /// Applies `command` to a copy of the state. Returns that copy and the reply.
    pub(crate) fn try_command(
        &self,
        sender: &Requester,
        command: Command,
    ) -> Result<(State, Reply), Fault> {
        let mut state = State::clone(&self.state);
        let index = state.applied_index + 1;
        let envelope = Envelope {
            // An id that no request has, or the command would count as a retry.
            request_id: RequestId(u128::MAX - u128::from(index)),
            at: self.now,
            identity: sender.identity.clone(),
            os_user: None,
            token: sender.token.clone(),
            receipt: None,
            trace: None,
            command,
        };
        let reply = jaco_state::apply(&mut state, index, &envelope).result?;
        Ok((state, reply))
    }
}

impl InventoryQuery {
    /// Addresses each node that is not down, or none if the request is empty.
    pub fn to_all(state: &State, request: InventoryRequest) -> InventoryQuery {
        if request.is_empty() {
            return InventoryQuery { nodes: Vec::new(), request };
        }
        let reachable = state.nodes.values().filter(|node| node.status != NodeStatus::Down);
        InventoryQuery { nodes: reachable.map(|node| node.id.clone()).collect(), request }
    }
}

impl<Query: Clone + PartialEq, Answer> Answers<Query, Answer> {
    pub fn insert(&mut self, query: Query, answer: Answer) {
        self.0.push((query, answer));
    }

    pub(crate) fn get(&self, query: &Query) -> Option<&Answer> {
        self.0.iter().find(|(answered, _)| answered == query).map(|(_, answer)| answer)
    }

    /// Returns the answers in the order of `queries`, or the `need` for those that have none.
    pub(crate) fn get_all(
        &self,
        queries: &[Query],
        need: fn(Vec<Query>) -> Need,
    ) -> Result<Vec<&Answer>, Undecided> {
        let mut open = Vec::new();
        for query in queries {
            if self.get(query).is_none() && !open.contains(query) {
                open.push(query.clone());
            }
        }
        if !open.is_empty() {
            return Err(need(open).into());
        }
        Ok(queries.iter().filter_map(|query| self.get(query)).collect())
    }
}

impl<Query, Answer> Default for Answers<Query, Answer> {
    fn default() -> Self {
        Answers(Vec::new())
    }
}

impl From<Fault> for Undecided {
    fn from(fault: Fault) -> Undecided {
        Undecided::Refused(fault)
    }
}

impl From<Need> for Undecided {
    fn from(need: Need) -> Undecided {
        Undecided::Needs(Box::new(need))
    }
}

impl From<ImagePin> for FoundImage {
    fn from(pin: ImagePin) -> FoundImage {
        FoundImage { pin, warning: None, login: None }
    }
}
