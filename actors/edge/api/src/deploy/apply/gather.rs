//! Gathers the facts of a decision. All the reads of an apply are here, and none of its rules.

use crate::access::caller::Caller;
use crate::data::volume_backups::source::{Repositories, Source};
use crate::deploy::files;
use crate::server::backend::Membership;
use crate::server::cluster_handle::Cluster;
use crate::server::compute::{compute, compute_cancellable};
use crate::server::response::{ApiError, ApiResult};
use crate::traffic::custom_certificate;
use futures_util::future::join_all;
use jaco_api_core::backups::Listing;
use jaco_api_core::deletion::Recovery;
use jaco_api_core::host_data::{self, HostData};
use jaco_api_core::{
    Answers, BackupQuery, Compiled, ConfigQuery, Decision, Facts, FilePair, FoundImage, Home,
    ImageQuery, Inventories, InventoryQuery, InventoryRequest, LayoutQuery, ListPurpose, Need,
    Options, Pull, Rejection, Request, Search, Undecided, VersionQuery,
};
use jaco_endpoints::view::{DocumentsRequest, ProjectFiles};
use jaco_images::{Lookup, ResolvedImage, WantedImage};
use jaco_model::access::Rights;
use jaco_model::data::ImageLayout;
use jaco_model::entity::ImagePin;
use jaco_model::retired_deployment::is_local_source;
use jaco_model::{DeploymentName, ErrorCode, Fault};
use jaco_postgres::Major;
use jaco_queries::cluster_providers;
use jaco_state::{State, host_of};
use std::sync::Arc;
use std::time::Duration;

/// A target that does not answer delays a first apply by this time, and does not fail it.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for an apply that lowers `backup.keep`.
const FORECAST_TIMEOUT: Duration = Duration::from_secs(15);
/// A person's apply waits this long for the images that may keep their data elsewhere.
const PULL_TIMEOUT: Duration = Duration::from_mins(1);
/// Replaces each of these limits in a preview, which a person waits for.
const PREVIEW_TIMEOUT: Duration = Duration::from_secs(8);
/// The longest delay of a rollback by the nodes that have its images.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(4);

/// The use of a decision. A preview pulls no image, and waits less for a backup target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Goal {
    Act,
    Preview,
}

/// Answers the needs of one decision, with the rights of its caller.
pub(crate) struct Gatherer<'a> {
    cluster: &'a Cluster,
    rights: &'a Rights,
    deployment: &'a DeploymentName,
    goal: Goal,
    /// The project as the caller has sent it.
    sent: Arc<ProjectFiles>,
    /// The same with the ids under which its builds are pinned.
    project: Arc<ProjectFiles>,
}

/// Compiles the documents for this cluster, and returns the facts with the decision that follows.
pub(crate) async fn decide(
    cluster: &Cluster,
    caller: &Caller,
    mut documents: DocumentsRequest,
    options: Options,
    goal: Goal,
) -> ApiResult<(Facts, Decision)> {
    if let Some(project) = &mut documents.project {
        jaco_api_core::drop_host_claim(&caller.rights, project);
    }
    let project = documents.project.clone().unwrap_or_default();
    let name = DeploymentName::new(&documents.name);
    let mut state = current_state(cluster, &name).await?;
    let mut recovered = None;
    if let Some(source) = options.restore_from.as_deref().filter(|source| is_local_source(source)) {
        let accepts_loss = project.has_new_volumes();
        let recovery = Recovery::select(&state, &caller.requester(), &name, source, accepts_loss)?;
        state = Arc::new(recovery.state);
        recovered = Some((recovery.choice, recovery.warnings));
    }
    let mut facts = facts(cluster, state);
    facts.home = home(cluster, &facts, &name, &project).await?;
    cluster.check_content(&facts.state, caller, project.content.values().collect())?;
    let gatherer = Gatherer::new(cluster, caller, &name, goal).with_project(&facts.state, project);
    let (facts, compiled) = gatherer.compile(facts, documents).await?;

    let project = gatherer.project().clone();
    let request = Request { requester: caller.requester(), compiled, project, options };
    let (facts, mut decision) =
        gatherer.run(facts, move |facts| jaco_api_core::decide(&request, facts)).await?;
    if let Some((choice, warnings)) = recovered {
        decision.command.recovers = Some(choice);
        decision.warnings = [warnings, decision.warnings].concat();
    }
    Ok((facts, decision))
}

/// Returns the facts that this node has without asking.
pub(crate) fn facts(cluster: &Cluster, state: Arc<State>) -> Facts {
    let mut dns_providers = cluster.config.dns_providers.clone();
    let whole = cluster.states.unfiltered();
    dns_providers.extend(cluster_providers(&whole).map(|(name, _)| name.to_owned()));
    dns_providers.sort();
    dns_providers.dedup();
    Facts {
        state,
        now: cluster.now(),
        cluster_time: cluster.backend.cluster_time(),
        host_id: jaco_kit::host_id(),
        dns_providers,
        ..Facts::default()
    }
}

async fn current_state(cluster: &Cluster, name: &DeploymentName) -> ApiResult<Arc<State>> {
    files::collect_writes(cluster, Some(name)).await;
    let has_leader =
        matches!(*cluster.membership.borrow(), Membership::Member { leader: Some(_), .. });
    // A stale state could pin a secret from before its rotation, so read consistently. Without a
    // leader, use the local state so that `plan` still works.
    cluster.read(has_leader && cluster.state()?.keyring().is_some()).await
}

/// Returns this node if it has the project directory.
async fn home(
    cluster: &Cluster,
    facts: &Facts,
    name: &DeploymentName,
    project: &ProjectFiles,
) -> ApiResult<Option<Home>> {
    if !jaco_api_core::is_on_host(project, &facts.host_id) {
        return Ok(None);
    }
    let membership = cluster.membership.borrow().clone();
    let Membership::Member { node, .. } = membership else { return Ok(None) };
    let Some(node) = facts.state.nodes.get(&node).cloned() else { return Ok(None) };
    Ok(Some(Home { node, bound_files: cluster.content.bound_files(name).await? }))
}

/// Adds the checks that need this host's file system and its TLS library.
async fn compile(
    cluster: &Cluster,
    facts: &Facts,
    rights: &Rights,
    directories: HostData,
    documents: DocumentsRequest,
) -> ApiResult<Compiled> {
    let state = facts.state.clone();
    let home = facts.home.clone();
    let now = facts.now;
    let config = cluster.config.clone();
    let rights = rights.clone();
    let work = move || -> ApiResult<Compiled> {
        let rules = config.admission.rules();
        let compiled =
            jaco_api_core::compile(&state, home.as_ref(), rules, &rights, directories, documents)
                .map_err(|Rejection(faults)| ApiError::from_faults(faults))?;
        config.admission.check_mounts(&compiled.spec)?;
        custom_certificate::check(&compiled.spec, now)?;
        Ok(compiled)
    };
    compute(work).await?
}

impl<'a> Gatherer<'a> {
    pub(crate) fn new(
        cluster: &'a Cluster,
        caller: &'a Caller,
        deployment: &'a DeploymentName,
        goal: Goal,
    ) -> Gatherer<'a> {
        let rights = &caller.rights;
        Gatherer {
            cluster,
            rights,
            deployment,
            goal,
            sent: Arc::default(),
            project: Arc::default(),
        }
    }

    /// Adds the caller's images and credentials, which the needs about images depend on.
    pub(super) fn with_project(self, state: &State, sent: ProjectFiles) -> Gatherer<'a> {
        let sent = Arc::new(sent);
        let project = if self.rights.deploys_all() {
            sent.clone()
        } else {
            Arc::new(jaco_images::with_build_digests(state, self.deployment, &sent))
        };
        Gatherer { sent, project, ..self }
    }

    pub(super) fn project(&self) -> &Arc<ProjectFiles> {
        &self.project
    }

    /// Compiles the documents, and does so again if that needs the nodes' word on some host paths.
    async fn compile(
        &self,
        facts: Facts,
        documents: DocumentsRequest,
    ) -> ApiResult<(Facts, Compiled)> {
        let Gatherer { cluster, rights, deployment, .. } = *self;
        let known = host_data::deployed(&facts.state, deployment);
        let first = compile(cluster, &facts, rights, known, documents.clone()).await?;
        if first.doubtful_sources.is_empty() {
            return Ok((facts, first));
        }
        let ask_nodes = {
            let (rights, first) = (rights.clone(), first.clone());
            move |facts: &Facts| host_data::observed(facts, &rights, &first)
        };
        let (facts, observed) = self.run(facts, ask_nodes).await?;
        let Some(observed) = observed else { return Ok((facts, first)) };
        let compiled = compile(cluster, &facts, rights, observed, documents).await?;
        Ok((facts, compiled))
    }

    /// Adds to `facts` until `decide` needs nothing more. Returns them with its result.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        mut facts: Facts,
        decide: impl Fn(&Facts) -> Result<T, Undecided> + Send + Sync + 'static,
    ) -> Result<(Facts, T), Fault> {
        let decide = Arc::new(decide);
        loop {
            let decide = decide.clone();
            let outcome;
            let decided = compute_cancellable(move |cancellation| {
                let facts = Facts { cancellation, ..facts };
                (decide(&facts), facts)
            });
            (outcome, facts) = decided.await?;
            match outcome {
                Ok(decision) => return Ok((facts, decision)),
                Err(Undecided::Refused(fault)) => return Err(fault),
                Err(Undecided::Needs(need)) => Box::pin(self.gather(*need, &mut facts)).await,
            }
        }
    }

    async fn gather(&self, need: Need, facts: &mut Facts) {
        match need {
            Need::SameFiles(pairs) => {
                for pair in pairs {
                    let is_same = self.has_same_files(pair.clone()).await;
                    facts.same_files.insert(pair, is_same);
                }
            }
            Need::Inventories(query) => {
                let answers = inventories(self.cluster, &query).await;
                facts.inventories.insert(*query, answers);
            }
            Need::Images(queries) => {
                let resolve = |query| self.resolve_image(query);
                ask_until_one_fails(queries, &mut facts.images, resolve).await;
            }
            Need::ExposedPorts(queries) => {
                for query in queries {
                    let answer = self.exposed_ports(query.clone()).await;
                    facts.exposed_ports.insert(query, answer);
                }
            }
            Need::Layouts(queries) => {
                let readings = queries.iter().map(|query| self.layout(query.clone()));
                let answers = join_all(readings).await;
                for (query, answer) in queries.into_iter().zip(answers) {
                    facts.layouts.insert(query, answer);
                }
            }
            Need::Backups(queries) => {
                let batches = by_target(queries).into_iter().map(|batch| self.list_backups(batch));
                for (query, answer) in join_all(batches).await.into_iter().flatten() {
                    facts.backups.insert(query, answer);
                }
            }
            Need::Versions(queries) => {
                let readings = queries.iter().map(|query| self.postgres_version(query.clone()));
                let answers = join_all(readings).await;
                for (query, answer) in queries.into_iter().zip(answers) {
                    facts.versions.insert(query, answer);
                }
            }
            Need::Survey(query) => {
                let survey = self.cluster.backend.survey_postgres((*query).clone()).await;
                facts.surveys.insert(*query, survey);
            }
        }
    }

    /// Current content that is lost counts as different, so that the upload replaces it.
    async fn has_same_files(&self, pair: FilePair) -> bool {
        self.cluster.content.has_same_files(pair.current, pair.upload).await.unwrap_or(false)
    }

    async fn resolve_image(&self, query: ImageQuery) -> Result<FoundImage, Fault> {
        let ImageQuery { reference, policy, platform, current } = query;
        let lookup = Lookup { reference, policy, platform, current, logins: Vec::new() };
        let backend = &self.cluster.backend;
        let ResolvedImage { pin, warning, login } = backend
            .resolve_image(self.deployment.clone(), self.rights, lookup, self.sent.clone())
            .await?;
        // The cluster's image is not newer than the caller's if it is the same build.
        if warning.is_some()
            && is_stored_by_token(&self.cluster.states.current(), self.deployment, &self.sent, &pin)
        {
            return Ok(FoundImage { pin, warning: None, login });
        }
        Ok(FoundImage { pin, warning, login })
    }

    async fn exposed_ports(&self, query: ConfigQuery) -> Result<Option<Vec<u16>>, Fault> {
        let image = wanted_image(query);
        let may_pull = self.goal == Goal::Act;
        let images = &self.cluster.images;
        let ports = images
            .read_config(self.deployment, image, &self.project, may_pull, |image| {
                image.exposed_ports
            })
            .await;
        // Without a pull, a failure says nothing about the apply.
        if may_pull { ports } else { Ok(ports.unwrap_or_default()) }
    }

    async fn layout(&self, query: LayoutQuery) -> Result<ImageLayout, Fault> {
        let image = wanted_image(query.image);
        let may_pull = self.goal == Goal::Act && query.pull != Pull::Never;
        let backend = &self.cluster.backend;
        let reading =
            backend.image_layout(self.deployment.clone(), image, self.project.clone(), may_pull);
        let unread = |cause: &str| Fault::new(ErrorCode::ImagePullFailed, cause);
        let limit = match (query.pull, self.goal) {
            (Pull::Never, _) => Some(ROLLBACK_TIMEOUT),
            (Pull::Brief, Goal::Preview) => Some(PREVIEW_TIMEOUT),
            (Pull::Brief, Goal::Act) => Some(PULL_TIMEOUT),
            (Pull::Required, _) => None,
        };
        let layout = if let Some(limit) = limit {
            let read = tokio::time::timeout(limit, reading).await;
            read.map_err(|_| unread("it was not read in time"))??
        } else {
            reading.await?
        };
        layout.ok_or_else(|| unread("no node has that image yet"))
    }

    async fn postgres_version(&self, query: VersionQuery) -> Result<Option<Major>, Fault> {
        let state = self.cluster.states.current();
        if !state.is_alive(&query.node) {
            let host = host_of(&state, &query.node);
            return Err(Fault::new(ErrorCode::NodeUnreachable, format!("{host} is down")));
        }
        self.cluster.backend.postgres_version(query).await
    }

    /// Answers the queries of one need for one target.
    async fn list_backups(
        &self,
        queries: Vec<BackupQuery>,
    ) -> Vec<(BackupQuery, Result<Listing, Fault>)> {
        let Some(BackupQuery { target, purpose, .. }) = queries.first() else { return Vec::new() };
        let limit = match (purpose, self.goal) {
            (ListPurpose::Restore, _) => None,
            (ListPurpose::Search, Goal::Act) => Some(SEARCH_TIMEOUT),
            (ListPurpose::Forecast, Goal::Act) => Some(FORECAST_TIMEOUT),
            (ListPurpose::Search | ListPurpose::Forecast, Goal::Preview) => Some(PREVIEW_TIMEOUT),
        };
        let source =
            |query: &BackupQuery| Source::of_services(&query.group, &query.services, target);
        let sources = Vec::from_iter(queries.iter().map(source));
        let repositories = Repositories::read(self.cluster, target, &sources, limit).await;
        let answers = sources.iter().map(|source| source.latest_files(&repositories));
        queries.into_iter().zip(answers).collect()
    }
}

fn by_target(mut queries: Vec<BackupQuery>) -> Vec<Vec<BackupQuery>> {
    queries.sort_by(|one, other| one.target.cmp(&other.target));
    queries.chunk_by(|one, other| one.target == other.target).map(<[_]>::to_vec).collect()
}

fn wanted_image(query: ConfigQuery) -> WantedImage {
    let ConfigQuery { pin, policy, platform } = query;
    WantedImage { pin, policy, platform }
}

/// Returns true if `pin` is the caller's image, under the digest that a confined token's build gets.
///
/// The token has only claimed the image's id, so this must never decide which image runs.
fn is_stored_by_token(
    state: &State,
    deployment: &DeploymentName,
    sent: &ProjectFiles,
    pin: &ImagePin,
) -> bool {
    let derived = jaco_images::with_build_digests(state, deployment, sent);
    let has_pin = |files: &ProjectFiles| {
        files.images.get(&pin.reference).is_some_and(|image| image.id == pin.digest)
    };
    has_pin(&derived) && !has_pin(sent)
}

/// Asks one query after the other, so that the first failure saves the work of the rest.
async fn ask_until_one_fails<Query, Answer, Asking>(
    queries: Vec<Query>,
    answers: &mut Answers<Query, Result<Answer, Fault>>,
    ask: impl Fn(Query) -> Asking,
) where
    Query: Clone + PartialEq,
    Asking: Future<Output = Result<Answer, Fault>>,
{
    for query in queries {
        let answer = ask(query.clone()).await;
        let has_failed = answer.is_err();
        answers.insert(query, answer);
        if has_failed {
            return;
        }
    }
}

/// Sends one request to all nodes.
pub(crate) async fn search<'a>(
    cluster: &Cluster,
    state: &'a State,
    request: InventoryRequest,
) -> Search<'a> {
    Search::new(state, &inventories(cluster, &InventoryQuery::to_all(state, request)).await)
}

async fn inventories(cluster: &Cluster, query: &InventoryQuery) -> Inventories {
    let calls = query.nodes.iter().map(|node| cluster.backend.inventory(node, &query.request));
    query.nodes.iter().cloned().zip(join_all(calls).await).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_endpoints::view::EngineImage;

    fn with_image(id: &str) -> ProjectFiles {
        let image = EngineImage { id: id.to_owned(), ..EngineImage::default() };
        ProjectFiles { images: [("app".to_owned(), image)].into(), ..ProjectFiles::default() }
    }

    #[test]
    fn the_build_of_a_token_is_recognized_by_its_id_and_deployment() {
        let state = State::default();
        let shop = DeploymentName::new("shop");
        let blog = DeploymentName::new("blog");
        let sent = with_image("v3");
        let stored = jaco_images::with_build_digests(&state, &shop, &sent);
        let pin = ImagePin::registry("app", stored.images["app"].id.clone());
        assert!(is_stored_by_token(&state, &shop, &sent, &pin));
        assert!(!is_stored_by_token(&state, &shop, &with_image("v2"), &pin));
        assert!(!is_stored_by_token(&state, &blog, &sent, &pin));
        assert!(!is_stored_by_token(&state, &shop, &sent, &ImagePin::registry("app", "v3")));
    }
}
