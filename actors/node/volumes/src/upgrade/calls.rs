//! The questions about PostgreSQL that the API asks the node of its data. They change nothing.

use super::failure;
use super::server::mount;
use super::shell::Shell;
use crate::copies::{self, HostDirectory};
use crate::volumes::Volumes;
use jaco_agents::engine_fault;
use jaco_model::entity::{CopyKey, DataDirectory, DataUpgrade, Role};
use jaco_model::{DeploymentName, ErrorCode, Fault, InstanceId, NodeId};
use jaco_peers::rpc::{Call, Handlers, Method};
use jaco_postgres::upgrade::commands;
use jaco_postgres::upgrade::login::Login;
use jaco_postgres::upgrade::survey::Survey;
use jaco_postgres::{Major, files};
use jaco_runtime::{PathContent, volume_location};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::timeout;

/// The longest time for the queries to a server that runs. No pause of its group begins meanwhile.
const SURVEY_TIMEOUT: Duration = Duration::from_mins(2);

/// Asks for the major version of the data in a volume or host directory.
#[derive(Serialize, Deserialize)]
struct ReadVersion {
    version_of: String,
    /// The number of a retired copy, or `None` for the data in use.
    copy: Option<u32>,
    directory: DataDirectory,
}

impl Call for ReadVersion {
    const METHOD: Method = Method::SurveyPostgres;
    const TIMEOUT: Duration = Duration::from_secs(30);
    type Reply = Option<Major>;
}

/// Asks the running server of an upgrade what it has.
#[derive(Serialize, Deserialize)]
struct SurveyServer {
    survey: DataUpgrade,
    deployment: DeploymentName,
}

impl Call for SurveyServer {
    const METHOD: Method = Method::SurveyPostgres;
    const TIMEOUT: Duration = Duration::from_secs(SURVEY_TIMEOUT.as_secs() + 10);
    type Reply = Survey;
}

impl Volumes {
    /// Returns the major version of the data in a directory of `name` on `node`, or `None` if there is
    /// no such data. `copy` selects a retired copy.
    pub async fn postgres_version(
        &self,
        node: &NodeId,
        name: String,
        copy: Option<u32>,
        directory: DataDirectory,
    ) -> Result<Option<Major>, Fault> {
        self.cluster.rpc().call(node, ReadVersion { version_of: name, copy, directory }).await
    }

    /// Asks the server that `upgrade` would replace, which runs on `node`.
    pub async fn survey_postgres(
        &self,
        node: &NodeId,
        deployment: DeploymentName,
        upgrade: DataUpgrade,
    ) -> Result<Survey, Fault> {
        self.cluster.rpc().call(node, SurveyServer { survey: upgrade, deployment }).await
    }
}

pub(crate) fn register(volumes: &Volumes, handlers: &mut Handlers) {
    handlers.call(volumes.clone(), |volumes, _, call: ReadVersion| async move {
        volumes.worker.clone().run(read_version(volumes, call)).await
    });
    handlers.call(volumes.clone(), |volumes, _, call: SurveyServer| async move {
        let worker = volumes.worker.clone();
        let survey = async move {
            ask_service(&volumes, &call.deployment, &call.survey)
                .await
                .map(|running| running.survey)
        };
        worker.run(survey).await
    });
}

async fn read_version(volumes: Volumes, call: ReadVersion) -> Result<Option<Major>, Fault> {
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let key = CopyKey { name: call.version_of, node: volumes.member()?, number: 0 };
    let location = match (call.copy, key.source().is_directory()) {
        (None, true) => Some(key.name.clone()),
        (None, false) => volume_location(&state, &key.name, &key.node),
        (Some(number), is_directory) => {
            let key = CopyKey { number, ..key.clone() };
            match state.volume_copies.get(&key).filter(|copy| copy.role == Role::Retired) {
                Some(_) if is_directory => {
                    Some(HostDirectory::find(&engine, &key.name).await?.numbered(number))
                }
                copy => copy.map(|copy| copy.location()),
            }
        }
    };
    let Some(location) = location else { return Ok(None) };
    let exists = if key.source().is_directory() {
        copies::look_up(&engine, &location).await? != PathContent::Missing
    } else {
        copies::has_volume(&engine, &location).await?
    };
    if !exists {
        return Ok(None);
    }
    let data = mount(&location, "/data");
    let file = format!("{}/{}", call.directory.path_in(&data.target), files::VERSION);
    let Some(text) = engine.read_text_in(data, &file).await.map_err(engine_fault)? else {
        return Ok(None);
    };
    let unreadable = || failure(format!("{} of {} names no version", files::VERSION, key.name));
    Major::parse(&text).map(Some).ok_or_else(unreadable)
}

/// The server in the service's own container.
pub(super) struct RunningServer {
    pub(super) instance: InstanceId,
    /// The id of its first process in that container.
    pub(super) pid: u32,
    pub(super) login: Login,
    pub(super) survey: Survey,
}

pub(super) async fn ask_service(
    volumes: &Volumes,
    deployment: &DeploymentName,
    upgrade: &DataUpgrade,
) -> Result<RunningServer, Fault> {
    let state = volumes.state();
    let service = &upgrade.service;
    let group = state.find_group(deployment, service, None)?;
    let replica = state.only_replica(deployment, service);
    let instance = replica.and_then(|replica| state.newest_instance(replica));
    let Some(instance) = instance.filter(|instance| instance.status.state.has_process()) else {
        let hint = format!(
            "the checks need the old server; `jaco why {deployment}/{service}` says how to start it"
        );
        return Err(failure(format!("{deployment}/{service} does not run")).with("hint", hint));
    };
    let shell = Shell::new(&volumes.engine().await?, &instance.id.to_string());
    let ask = async {
        // Docker starts no command in a container that is paused for a recovery point.
        let _turn = volumes.hold_locks.lock(&group.key).await;
        let step = "reading the old data";
        let data = upgrade.old.path();
        let shell = shell.as_user(&shell.line(step, commands::print_owner(&data)).await?);
        let login = Login::parse(&shell.run(step, Login::print(&data)).await?);
        let (pid, login) = login.ok_or_else(|| failure("the old server names no socket"))?;
        let hint =
            "JACO logs in over the socket in the container, as the superuser of its variables";
        let survey = shell.with_login(&login).survey(upgrade.from).await;
        let survey = survey.map_err(|fault| fault.with("hint", hint))?;
        Ok(RunningServer { instance: instance.id.clone(), pid, login, survey })
    };
    timeout(SURVEY_TIMEOUT, ask).await.unwrap_or_else(|_| {
        Err(Fault::new(ErrorCode::DeadlineExceeded, "the old server has not answered in time"))
    })
}
