//! Upgrades the data of a PostgreSQL service to a later major version (ADR 0109).
//!
//! | while the old server runs | while the service is stopped |
//! |---|---|
//! | ask it what it has, and refuse what a dump would lose | start both versions privately, and repeat the checks |
//! | create the new copy, run `initdb` in it, and copy the settings | dump, load and analyze |
//! | the trial: load the schema, compare the two, and empty the new server | compare the two, shut both down, and sync |
//!
//! Only the old version's own server writes to the old data. So a failure needs no repair: the state
//! has the new copy removed, and starts the service again.

mod calls;
mod load;
mod new_copy;
mod server;
mod shell;
mod transfer;
mod trial;

pub(crate) use calls::register;

use crate::copies::{self, recorded_copy, replaced_anonymous};
use crate::purpose::Purpose;
use crate::volumes::Volumes;
use jaco_model::command::{ApplyDeployment, DataReport};
use jaco_model::entity::{DataOperation, DataPhase, UpgradeWork};
use jaco_model::{ErrorCode, Fault};
use jaco_postgres::upgrade::Obstacle;
use jaco_postgres::upgrade::survey::Survey;
use jaco_runtime::{Engine, ScratchVolume};
use jaco_state::State;
use new_copy::NewCopy;
use server::Version;
use std::sync::Arc;

/// The facts that all steps of one upgrade share.
struct Upgrade<'a> {
    volumes: &'a Volumes,
    engine: Engine,
    /// As of the start. The operation fails if its revision or its data changes.
    state: Arc<State>,
    operation: &'a DataOperation,
    work: &'a UpgradeWork,
    sockets: ScratchVolume,
}

/// Performs all phases up to the switch, and returns the report that makes it.
pub(crate) async fn run(
    volumes: &Volumes,
    operation: &DataOperation,
    work: &UpgradeWork,
) -> Result<DataReport, Fault> {
    let id = operation.id;
    volumes.report(DataReport::Phase { operation: id, phase: DataPhase::Filling }).await?;
    let engine = volumes.engine().await?;
    let state = volumes.state();
    let sockets = ScratchVolume::create(&engine).await.map_err(jaco_agents::engine_fault)?;
    let upgrade = Upgrade { volumes, engine, state, operation, work, sockets };
    let apply = work.revision.pending_apply().ok_or_else(|| failure("its revision is gone"))?;
    upgrade.perform(apply).await.map_err(with_own_code)?;
    Ok(DataReport::Upgraded { operation: id })
}

impl Upgrade<'_> {
    async fn perform(&self, apply: &ApplyDeployment) -> Result<(), Fault> {
        let Upgrade { volumes, engine, state, operation, work, .. } = self;
        let id = operation.id;
        copies::check_alone(engine, state, operation).await?;
        let name = &operation.group.deployment;
        let current = state.current(name).ok_or_else(|| failure("its deployment is gone"))?;
        let old = Version::old(self, current).await?;
        let new = Version::new(self, apply).await?;
        let running = calls::ask_service(volumes, name, &work.upgrade).await?;
        check(&running.survey, work)?;
        let copy = NewCopy::create(self, &old, &new, &running.survey.server).await?;
        let libraries = trial::run(self, &new, &copy, &running).await?;
        // The trial may have taken long, so the service stops only if nothing has changed.
        check(&calls::ask_service(volumes, name, &work.upgrade).await?.survey, work)?;

        let anonymous = replaced_anonymous(engine, &[recorded_copy(state, &work.copy)?]).await?;
        volumes.report(DataReport::Filled { operation: id, anonymous }).await?;
        let is_finishing = |state: &State| {
            state.data_operations.get(&id).is_some_and(|open| open.phase == DataPhase::Finishing)
        };
        volumes.until(is_finishing).await;
        // The state vouches only for the service's own containers.
        copies::check_alone(engine, &volumes.state(), operation).await?;
        let superuser = &running.survey.server.superuser;
        transfer::run(self, &old, &new, &copy, superuser, &libraries).await
    }
}

fn check(survey: &Survey, work: &UpgradeWork) -> Result<(), Fault> {
    survey.check(work.upgrade.to).map_err(refusal)
}

fn refusal(Obstacle { finding, remedy }: Obstacle) -> Fault {
    failure(finding).with("hint", remedy)
}

fn failure(message: impl Into<String>) -> Fault {
    Purpose::Upgrade.failure(message)
}

/// The steps that an upgrade shares with a restore or a move fail with their codes.
fn with_own_code(fault: Fault) -> Fault {
    match fault.code {
        ErrorCode::RestoreFailed | ErrorCode::MoveFailed => {
            Fault { code: ErrorCode::DataUpgradeFailed, ..fault }
        }
        _ => fault,
    }
}
