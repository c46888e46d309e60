//! Rehearses an upgrade while the service runs, so that most failures cost no downtime (ADR 0122).
//!
//! The trial has the commands and the comparison of the real load, but only the schema and a few rows of each
//! table. It only reads from the running server.

use super::calls::RunningServer;
use super::load::Load;
use super::new_copy::NewCopy;
use super::server::Version;
use super::shell::Shell;
use super::{Upgrade, failure, refusal};
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_model::spec::ContainerSpec;
use jaco_postgres::upgrade::commands;
use jaco_postgres::upgrade::dump::{self, Contents};
use jaco_runtime::{ServerContainer, ServerPlan};

/// Leaves an empty server in the `copy`. Returns the libraries that the running server has preloaded.
pub(super) async fn run(
    upgrade: &Upgrade<'_>,
    new: &Version<'_>,
    copy: &NewCopy,
    running: &RunningServer,
) -> Result<Vec<String>, Fault> {
    let clients = start_clients(upgrade, new, running).await?;
    let login = running.login.through_process(running.pid);
    let source = Shell::new(&upgrade.engine, clients.id()).with_login(&login);
    let libraries = source.preloaded_libraries().await?;
    let target = copy.start_server(upgrade, new, &running.survey, &libraries).await?;

    let server = &running.survey.server;
    let load = Load { source: &source, target: &target.shell, server, contents: Contents::Schema };
    let mut catalog = source.catalog(&server.databases).await?;
    load.begin().await?;
    load.finish().await?;
    let (later, loaded) = tokio::try_join!(
        source.catalog(&server.databases),
        target.shell.catalog(&server.databases)
    )?;
    catalog.keep_unchanged(&later);
    catalog.check_carried_to(&loaded).map_err(refusal)?;
    for name in &server.databases {
        load.run_printed(name, dump::SAMPLE).await?;
    }

    clients.finish().await.map_err(engine_fault)?;
    target.shut_down().await?;
    copy.initialize(new, server).await?;
    Ok(libraries)
}

/// Starts a container whose programs are the new image's, and can reach the socket of the running server.
async fn start_clients(
    upgrade: &Upgrade<'_>,
    new: &Version<'_>,
    running: &RunningServer,
) -> Result<ServerContainer, Fault> {
    let Upgrade { volumes, engine, .. } = upgrade;
    let processes = engine.postgres_processes(&running.instance).await.map_err(engine_fault)?;
    let Some(process) = processes.iter().find(|process| process.pid == running.pid) else {
        let hint = "apply again if it has restarted; the host's /proc must not have `hidepid`";
        return Err(failure("the process of the old server is not found").with("hint", hint));
    };
    let plan = ServerPlan {
        service: &ContainerSpec::default(),
        first_process: commands::hold_clients(),
        client_of: Some(process),
        ..new.plan(upgrade)
    };
    ServerContainer::start(volumes.driver()?, engine, plan).await.map_err(engine_fault)
}
