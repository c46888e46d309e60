//! Finds a healthcheck that a pause has suspended, and runs it in the engine's place.

use crate::driver::DriverHandle;
use crate::engine::Engine;
use crate::inspect::{container_facts, healthcheck};
use jaco_model::spec::Probe;
use jaco_model::{Millis, WallMs};
use jaco_runtime_core::{EngineFault, Health};

/// The healthcheck of a running container, from a pause until the engine has decided again.
#[derive(Clone, Debug)]
pub struct SuspendedHealthcheck {
    /// The engine's id of the container.
    pub container: String,
    pub started_at: Option<WallMs>,
    probe: Probe,
}

impl SuspendedHealthcheck {
    pub fn interval(&self) -> Millis {
        self.probe.interval
    }
}

impl Engine {
    /// Returns `None` unless the container exists, and has such a check. A container that is still
    /// paused has none, because neither the engine nor anybody else can run it.
    pub async fn suspended_healthcheck(
        &self,
        container: &str,
    ) -> Result<Option<SuspendedHealthcheck>, EngineFault> {
        let Some(response) = self.find_container(container).await? else { return Ok(None) };
        let Some(probe) = response.config.as_ref().and_then(healthcheck) else { return Ok(None) };
        let facts = container_facts(response);
        if !facts.running || facts.paused || !is_undecided(facts.health, facts.failing_streak) {
            return Ok(None);
        }
        let started_at = facts.started_at_ms.map(WallMs);
        Ok(Some(SuspendedHealthcheck { container: facts.id, started_at, probe }))
    }
}

impl DriverHandle {
    /// Runs the check once, and returns true if it passes. The engine does not learn the result.
    pub async fn passes(&self, check: &SuspendedHealthcheck) -> bool {
        let Probe { check: command, timeout, .. } = check.probe.clone();
        self.probe(command, timeout, &check.container).await.is_ok()
    }
}

/// The runtime core excuses a single failure after a hold, so pauses must leave time for a second.
fn is_undecided(health: Health, failing_streak: u32) -> bool {
    health == Health::Suspended || health.rests_on_one_failure(failing_streak)
}
