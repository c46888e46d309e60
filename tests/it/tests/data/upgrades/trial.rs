//! One upgrade that is held in a phase, so that a fault is sure to meet it.
//!
//! | phase | held by |
//! |---|---|
//! | `waiting` | the hooks of two other backups, which take the node's places for operations |
//! | `filling` | a frozen `initdb` |
//! | `stopping` | a frozen child of the old server, for which the shutdown waits |
//! | `finishing` | a constraint that runs `sleep` in the new server, in the middle of a table |
//! | `switched` | nothing; the fault follows at once |

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves::{self, await_phase, nothing_is_left};
use jaco_it::data::upgrades::{Shop, TIMEOUT};
use jaco_it::{Cluster, list, quick_update};
use jaco_lab::applications::StockPostgres::V13;
use jaco_lab::{ContainerProcess, Host, until_every};
use serde_json::{Value, json};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The deployment whose backups keep an upgrade waiting.
pub(crate) const BUSY: &str = "busy";

/// The argument of the `sleep` that holds the load.
const GATE_SECONDS: &str = "4590";

/// The rest of the table does not fit into a pipe. Each part of a line is a valid row.
const GATE: &str = "
    CREATE OR REPLACE FUNCTION wait_at_gate() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
        IF current_setting('server_version_num')::int >= 180000 THEN
            COPY (SELECT WHERE false) TO PROGRAM 'sleep 4590 || true';
        END IF;
        RETURN true;
    END $$;
    CREATE TABLE IF NOT EXISTS gate (line text CHECK (line <> 'gate' OR wait_at_gate()));
    TRUNCATE gate;
    INSERT INTO gate SELECT CASE n WHEN 459 THEN 'gate' ELSE repeat('x', 999) END
    FROM generate_series(1, 5000) n";

const STOP_CHILD: &str =
    "SELECT pid FROM pg_stat_activity WHERE backend_type = 'logical replication launcher'";

/// The phases of an upgrade before its end, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    Waiting,
    Filling,
    Stopping,
    Finishing,
    Switched,
}

impl Phase {
    pub(crate) const ALL: [Phase; 5] =
        [Phase::Waiting, Phase::Filling, Phase::Stopping, Phase::Finishing, Phase::Switched];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Phase::Waiting => "waiting",
            Phase::Filling => "filling",
            Phase::Stopping => "stopping",
            Phase::Finishing => "finishing",
            Phase::Switched => "switched",
        }
    }
}

/// An upgrade that has begun.
pub(crate) struct Trial {
    id: u64,
    phase: Phase,
    /// The host of the database.
    pub(crate) host: Host,
    /// The `initdb` or each `sleep` that holds the upgrade.
    holders: Vec<ContainerProcess>,
    /// The old server's container, and the process id of its frozen child there.
    frozen_child: Option<(String, String)>,
}

impl Trial {
    /// Begins the upgrade to the shop's image, and holds it in `phase` until [`Trial::release`].
    /// The old server gets more rows after the new copy was begun.
    pub(crate) fn hold(c: &Cluster, shop: &mut Shop, phase: Phase) -> Result<Trial> {
        let host = shop.server(c)?.0.host().clone();
        let has_gate = phase >= Phase::Finishing;
        shop.sql(c, if has_gate { GATE } else { "DROP TABLE IF EXISTS gate" })?;
        let holders = if phase == Phase::Waiting { occupy(c, shop)? } else { Vec::new() };
        let begun = shop.apply(c, &["--upgrade-data", "-d", "-o", "json"])?.exits(0)?.json()?;
        let id = begun["operation"]["id"].as_u64().with_context(|| format!("no id: {begun}"))?;
        let mut trial = Trial { id, phase, host, holders, frozen_child: None };
        if phase != Phase::Waiting {
            trial.advance(c, shop)?;
        }
        let operation = trial.operation(c)?;
        ensure!(operation["phase"] == phase.name(), "the phase was missed: {operation:#}");
        Ok(trial)
    }

    fn advance(&mut self, c: &Cluster, shop: &mut Shop) -> Result<()> {
        let initdb = self.await_process(c, "initdb")?;
        initdb.pause();
        shop.add_rows(c)?;
        if self.phase == Phase::Filling {
            self.holders.push(initdb);
            return Ok(());
        }
        if self.phase == Phase::Stopping {
            let child = shop.sql(c, STOP_CHILD)?;
            shop.shell(c, r#"kill -STOP "$1""#, &child)?;
            self.frozen_child = Some((shop.server(c)?.1.id, child));
            initdb.resume();
            return await_phase(c.node(0), self.id, Phase::Stopping.name());
        }
        initdb.resume();
        let sleep = self.await_process(c, GATE_SECONDS)?;
        if self.phase == Phase::Finishing {
            self.holders.push(sleep);
            return Ok(());
        }
        sleep.kill();
        await_phase(c.node(0), self.id, Phase::Switched.name())
    }

    fn await_process(&self, c: &Cluster, argument: &str) -> Result<ContainerProcess> {
        until_every(argument, TIMEOUT, POLL_INTERVAL, || {
            if let Some(process) = self.host.container_processes(argument).pop() {
                return Ok(Some(process));
            }
            let operation = self.operation(c)?;
            ensure!(operation["ended"] == false, "it has ended before {argument}: {operation:#}");
            Ok(None)
        })
    }

    /// Lets the upgrade go on, if anything is left of it. The host must have power.
    pub(crate) fn release(&self) -> Result<()> {
        if self.phase == Phase::Filling {
            self.holders.iter().for_each(ContainerProcess::resume);
        } else {
            self.holders.iter().for_each(ContainerProcess::kill);
        }
        if let Some((container, child)) = &self.frozen_child {
            let resume = format!("kill -CONT {child}");
            // The container may be gone.
            self.host.docker(["exec", container, "sh", "-c", &resume]).output()?;
        }
        Ok(())
    }

    pub(crate) fn await_end(&self, c: &Cluster) -> Result<Value> {
        moves::await_end(c.node(0), self.id)
    }

    /// Waits for the end, and requires a failure. Returns its error as text.
    pub(crate) fn await_failure(&self, c: &Cluster) -> Result<String> {
        let ended = self.await_end(c)?;
        ensure!(ended["phase"] == "failed", "it has not failed: {ended:#}");
        Ok(ended["error"].to_string())
    }

    fn operation(&self, c: &Cluster) -> Result<Value> {
        moves::operation(c.node(0), self.id)
    }
}

/// Starts as many backups as the database's node runs at once, and returns the `sleep` of their hooks.
fn occupy(c: &Cluster, shop: &Shop) -> Result<Vec<ContainerProcess>> {
    let (node, _) = shop.server(c)?;
    c.node(0).add_target("local", node)?;
    let service = |volume: &str| {
        let backup =
            json!({ "to": "local", "schedule": "0 3 29 2 *", "before": ["sleep", GATE_SECONDS] });
        json!({
            "image": V13.tag(),
            "pull_policy": "never",
            "command": ["sleep", "infinity"],
            "stop_signal": "SIGKILL",
            "volumes": [format!("{volume}:{}", V13.volume())],
            "deploy": { "placement": node.placement(), "update_config": quick_update() },
            "x-jaco": { "backup": backup },
        })
    };
    let services = json!({ "one": service("one"), "two": service("two") });
    c.node(0).deploy(BUSY, json!({ "services": services, "volumes": { "one": {}, "two": {} } }))?;
    c.node(0).ok(&["volume", "backup", &format!("{BUSY}/"), "--detach"])?;
    until_every("both hooks", TIMEOUT, POLL_INTERVAL, || {
        let hooks = node.host().container_processes(GATE_SECONDS);
        Ok((hooks.len() == 2).then_some(hooks))
    })
}

/// Checks that the shop has all rows on this version, and that nothing of an upgrade is left.
pub(crate) fn is_unchanged(c: &Cluster, shop: &Shop, major: u8) -> Result<()> {
    shop.check(c, major)?;
    is_cleaned_up(c)?;
    let roles = roles(c, shop.name)?;
    ensure!(roles == ["primary"], "the copies are {roles:?}");
    Ok(())
}

/// Waits until the new copy is gone, and so is each container that is not a service's.
pub(crate) fn is_cleaned_up(c: &Cluster) -> Result<()> {
    nothing_is_left(c)?;
    let mut strays = Vec::new();
    until_every("the end of the upgrade's containers", TIMEOUT, 20 * POLL_INTERVAL, || {
        strays.clear();
        for engine in c.engines() {
            let containers = engine.containers()?.into_iter();
            strays.extend(containers.filter(|row| row["Labels"]["jaco.replica_id"].is_null()));
        }
        Ok(strays.is_empty().then_some(()))
    })
    .with_context(|| format!("{strays:#?}"))
}

/// Returns the sorted roles of a deployment's copies.
pub(crate) fn roles(c: &Cluster, deployment: &str) -> Result<Vec<String>> {
    let copies = c.node(0).api().get("/v1/volumes")?;
    let own = list(&copies)?.iter().filter(|copy| copy["deployment"] == deployment);
    let mut roles = Vec::from_iter(own.filter_map(|copy| copy["role"].as_str().map(str::to_owned)));
    roles.sort();
    Ok(roles)
}
