//! Words what the nodes have found about programs that keep acknowledged writes off their mounts.

use jaco_model::entity::Volatility;
use jaco_model::{DeploymentName, ErrorCode, Fault, ServiceName};
use jaco_state::State;

/// Writes that a program has acknowledged, and that no copy of its mounts has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Volatile<'a> {
    pub service: &'a ServiceName,
    pub kind: &'a Volatility,
}

impl Volatile<'_> {
    /// Names the writes, such as `the unlogged tables of db`.
    pub fn subject(&self) -> String {
        let service = self.service;
        match self.kind {
            Volatility::NoAppendOnlyFile => {
                format!("the writes of {service} since its last snapshot")
            }
            Volatility::SqliteJournal(target) => format!("the journal of {target} in {service}"),
            Volatility::FsyncOff => format!("the commits that {service} has not flushed"),
            Volatility::UnloggedTables => format!("the unlogged tables of {service}"),
            Volatility::ReplicationSlot => format!("the replication slots of {service}"),
        }
    }

    pub fn remedy(&self) -> String {
        let service = self.service;
        match self.kind {
            Volatility::NoAppendOnlyFile => format!(
                "run `CONFIG SET appendonly yes` in {service}, and add `--appendonly yes` to its \
                 command only once it has written that file, or it starts empty; for a mere cache, \
                 add `--save ''`"
            ),
            Volatility::SqliteJournal(target) => format!(
                "SQLite writes its journal beside {target}, so a copy of that file may lack \
                 commits or be damaged; mount its directory instead"
            ),
            Volatility::FsyncOff => {
                format!("remove `fsync=off` from {service}, with which a power cut can corrupt it")
            }
            Volatility::UnloggedTables => {
                "`ALTER TABLE … SET LOGGED` keeps a table through a promotion".to_owned()
            }
            Volatility::ReplicationSlot => {
                format!("the subscribers of {service} must start anew after a promotion")
            }
        }
    }

    pub fn warning(&self) -> Fault {
        let message = format!("a copy of the data may lack {}", self.subject());
        Fault::new(ErrorCode::BackupIncomplete, message).with("hint", self.remedy())
    }
}

/// Returns the findings about the programs of a deployment, each once.
pub fn volatile_data<'a>(state: &'a State, name: &DeploymentName) -> Vec<Volatile<'a>> {
    let mut found = Vec::new();
    for instance in state.instances_in(name) {
        let service = &instance.service;
        found.extend(instance.status.volatility.iter().map(|kind| Volatile { service, kind }));
    }
    found.sort();
    found.dedup();
    found
}
