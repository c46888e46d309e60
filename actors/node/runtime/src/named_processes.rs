//! Finds the processes of a program in a container, by their name in `/proc`.

use crate::engine::Engine;
use crate::processes;
use jaco_model::spec::IdShift;
use jaco_runtime_core::EngineFault;
use std::fs;

/// A process as its container sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedProcess {
    pub pid: u32,
    /// Its user and group, as `uid:gid`.
    pub owner: String,
}

impl Engine {
    /// Returns the processes with one of these names in the container with this id.
    pub async fn processes_named(
        &self,
        container: &str,
        names: &[&str],
    ) -> Result<Vec<NamedProcess>, EngineFault> {
        let all = statuses_in(container.to_owned(), names).await?;
        if all.is_empty() {
            return Ok(Vec::new());
        }
        let shift = self.id_shift(container).await?;
        let describe = |status: &Status| {
            Some(NamedProcess { pid: status.inner_pid, owner: status.owner(shift)? })
        };
        Ok(all.iter().filter_map(describe).collect())
    }
}

/// A process with the host's ids.
pub(crate) struct Status {
    pub(crate) pid: u32,
    pub(crate) inner_pid: u32,
    pub(crate) parent: u32,
    name: String,
    uid: u32,
    gid: u32,
}

impl Status {
    /// Reads `proc_pid_status(5)`.
    pub(crate) fn parse(text: &str) -> Option<Status> {
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
        let last_number = |name| field(name)?.split_whitespace().next_back()?.parse().ok();
        Some(Status {
            pid: last_number("Pid:")?,
            inner_pid: last_number("NSpid:")?,
            parent: last_number("PPid:")?,
            name: field("Name:")?.trim().to_owned(),
            uid: last_number("Uid:")?,
            gid: last_number("Gid:")?,
        })
    }

    pub(crate) fn has_name_in(&self, names: &[&str]) -> bool {
        names.contains(&self.name.as_str())
    }

    /// Returns its `uid:gid` in a container whose root has the host's ids `shift`.
    pub(crate) fn owner(&self, shift: IdShift) -> Option<String> {
        let uid = self.uid.checked_sub(shift.uid)?;
        let gid = self.gid.checked_sub(shift.gid)?;
        Some(format!("{uid}:{gid}"))
    }
}

pub(crate) async fn statuses_in(
    container: String,
    names: &[&str],
) -> Result<Vec<Status>, EngineFault> {
    let failed = |reason| EngineFault { op: "find a process", reason, retry: true };
    let search = move || {
        fs::read("/proc/1/cgroup").map_err(|error| {
            failed(format!(
                "/proc hides other users' processes: {error}; mount it without `hidepid`"
            ))
        })?;
        let texts = processes::of(&container).filter_map(|pid| {
            fs::read_to_string(format!("/proc/{}/status", pid.as_raw_nonzero())).ok()
        });
        Ok(texts.filter_map(|text| Status::parse(&text)).collect())
    };
    let searched = tokio::task::spawn_blocking(search).await;
    let mut statuses: Vec<Status> = searched.map_err(|error| failed(error.to_string()))??;
    statuses.retain(|status| status.has_name_in(names));
    Ok(statuses)
}
