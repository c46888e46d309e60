//! The disk of the new node is full before a move, or fills up during one. The service stays on its
//! old node, and moves once there is room.

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::{Bank, GROUP, Storage};
use jaco_it::data::moves::{agents, nothing_is_left, with_one_server};
use jaco_it::{Cluster, with_cluster};
use jaco_lab::ledger::Database;
use jaco_lab::{ContainerProcess, SmallDisk};

use crate::trial::{Phase, Roles, Trial};

const ROLES: Roles = Roles { old: 0, new: 1, third: 2 };

/// Room for the images, and for a few copies of the database.
const DISK_BYTES: u64 = 800_000_000;

/// Enough for Docker to start an agent, but not for the database.
const LITTLE_ROOM_BYTES: u64 = 20_000_000;

#[test]
fn a_full_disk_leaves_the_service_on_its_old_node() -> Result<()> {
    with_cluster("full-moves", 3, 3, |c| {
        let disk = c.node(ROLES.new).host().small_engine_disk(DISK_BYTES)?;
        c.healthy(&[0, 1, 2])?;
        with_one_server(c, |c| {
            let bank = Bank::open(c, Database::Postgres, Storage::Volume, 5)?;
            // Each node imports the image of its agents, which can outlast a request of the test.
            c.node(0).ok(&["move", GROUP, "--dry-run"])?;
            for phase in [Phase::Filling, Phase::Finishing] {
                fails_the_move(c, &bank, &disk, phase).with_context(|| format!("in {phase:?}"))?;
            }
            for room in [LITTLE_ROOM_BYTES, 0] {
                refuses_the_move(c, &disk, room).with_context(|| format!("{room} bytes free"))?;
            }
            bank.move_to(c, ROLES.new).map(drop)
        })
    })
}

fn fails_the_move(c: &Cluster, bank: &Bank, disk: &SmallDisk, phase: Phase) -> Result<()> {
    let trial = Trial::hold(c, bank, ROLES, phase, 60)?;
    // Filling the disk takes longer than the rest of the pass.
    let receivers = agents(c.node(ROLES.new).host());
    receivers.iter().for_each(ContainerProcess::pause);
    disk.fill()?;
    trial.is_held(c)?;
    receivers.iter().for_each(ContainerProcess::resume);
    trial.release(c)?;
    let ended = trial.await_end(c)?;
    ensure!(ended["error"]["code"] == "no_space", "{ended:#}");
    bank.is_whole_on(c, ROLES.old).context("while the disk is full")?;
    disk.free()?;
    trial.conclude(c, bank, "a full disk").map(drop)
}

fn refuses_the_move(c: &Cluster, disk: &SmallDisk, room: u64) -> Result<()> {
    let before = c.start_times("bank")?;
    disk.fill_but(room)?;
    let run = c.node(0).json(&["--yes", "move", GROUP, "--to", c.node(ROLES.new).name()])?;
    let error = run.exits(1)?.error()?;
    // A node reports a full disk after some seconds, and then passes no filter of the placement.
    let is_reported = error["details"]["reason"] == "disk_pressure";
    ensure!(error["code"] == "no_space" || is_reported, "{error:#}");
    disk.free()?;
    c.healthy(&[0, 1, 2])?;
    ensure!(c.start_times("bank")? == before, "a container has stopped");
    println!("| before    | {room} bytes free: {}", error["message"]);
    nothing_is_left(c)
}
