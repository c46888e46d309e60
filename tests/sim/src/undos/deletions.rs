//! A second deployment, `notes`, which an operator deletes, applies afresh and recovers again and again.
//!
//! Each store writes rows to its own volume. The oracle has the rows of each incarnation, and requires
//! exactly those in each running container. So recovered data has every write, a plain apply starts empty,
//! and no task of a deletion takes the volume of a later deployment.

mod operator;
mod oracle;

pub(super) use oracle::check_deletions_ended;

use crate::random::Random;
use crate::world::World;
use jaco_model::DeploymentName;
use operator::Operator;
use oracle::Oracle;

const STORES: [&str; 2] = ["pages", "images"];

/// The variable that has the number of the apply from which a container comes.
const APPLY_VARIABLE: &str = "APPLY";

/// The state of this part of the scenario.
#[derive(Debug)]
pub(super) struct Deletions {
    operator: Operator,
    oracle: Oracle,
}

impl Deletions {
    pub(super) fn draw(random: &mut Random) -> Deletions {
        Deletions { operator: Operator::draw(random), oracle: Oracle::default() }
    }
}

/// The oracle goes first, so that it has each apply before the operator can delete its deployment.
pub(super) fn advance_deletions(world: &mut World) {
    oracle::track_and_write(world);
    operator::strike_new_tasks(world);
    operator::advance_operator(world);
}

fn deletions(world: &mut World) -> Option<&mut Deletions> {
    world.undos.as_mut()?.deletions.as_mut()
}

fn name() -> DeploymentName {
    DeploymentName::from("notes")
}
