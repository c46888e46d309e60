//! The settings of an agent's container, which has the least rights that its task needs.

use super::AGENT_LABEL;
use super::image::PROGRAM;
use super::postgres::PostgresProcess;
use super::storage::INVENTED_LABEL;
use bollard::models::{
    ContainerCreateBody, HostConfig, HostConfigLogConfig, Mount, MountType, MountVolumeOptions,
};

/// A quarter of a container's default.
pub(super) const CPU_SHARES: i64 = 256;
/// A fifth of a container's default.
pub(super) const IO_WEIGHT: u16 = 100;
/// A host that runs out of memory kills the agent before a service.
const OOM_SCORE_ADJUSTMENT: i64 = 800;
/// Has room for the largest checkout, whose files each take whole pages.
const SCRATCH_OPTIONS: &str = "rw,noexec,nosuid,nodev,size=1g,nr_inodes=200k,mode=1777";

/// One agent to start.
#[derive(Clone, Debug)]
pub struct AgentPlan {
    /// The name of the container.
    pub name: String,
    /// Tells the agents of this process from those that an earlier one has left.
    pub owner: String,
    /// The arguments of `jacod`.
    pub arguments: Vec<String>,
    pub mounts: Vec<AgentMount>,
    /// It may write the files of other users, and set their owners and modes.
    pub may_write: bool,
    /// It has `SYS_ADMIN`, without which Linux hides `trusted.*` attributes and refuses to set them.
    pub has_trusted_attributes: bool,
    /// The path of a tmpfs for files from outside the cluster. Such an agent has no capabilities.
    pub scratch: Option<String>,
    /// The server whose WAL receiver the agent is.
    pub beside: Option<PostgresProcess>,
    /// Commits wait for it, so it has the weights and the OOM score of a service.
    pub confirms_commits: bool,
}

impl AgentPlan {
    /// The memory limit in bytes. It includes the page cache, which keeps a pause short.
    pub const MEMORY_MAX: u64 = 2 << 30;
}

/// A mount of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgentMount {
    pub source: AgentSource,
    pub target: String,
    pub is_writable: bool,
}

/// The source of a mount. If it is missing, the start fails.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AgentSource {
    Path(String),
    Volume(String),
}

/// `is_remapped` is true for an engine with `userns-remap`.
pub(super) fn body(
    plan: &AgentPlan,
    image: &str,
    is_remapped: bool,
    has_weights: bool,
) -> ContainerCreateBody {
    let texts = |texts: &[&str]| Some(texts.iter().map(|text| (*text).to_owned()).collect());
    let capabilities: &[&str] = match (plan.may_write, is_remapped) {
        _ if plan.scratch.is_some() => &[],
        (true, _) => {
            &["DAC_READ_SEARCH", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "MKNOD", "SETFCAP"]
        }
        // The directory of the work files then belongs to the remapped root.
        (false, true) => &["DAC_READ_SEARCH", "DAC_OVERRIDE"],
        (false, false) => &["DAC_READ_SEARCH"],
    };
    let mut capabilities = capabilities.to_vec();
    if plan.has_trusted_attributes {
        capabilities.push("SYS_ADMIN");
    }
    let has_weights = has_weights && !plan.confirms_commits;
    let host = HostConfig {
        mounts: Some(plan.mounts.iter().map(mount).collect()),
        tmpfs: plan.scratch.clone().map(|path| [(path, SCRATCH_OPTIONS.to_owned())].into()),
        network_mode: Some("none".to_owned()),
        log_config: Some(HostConfigLogConfig { typ: Some("none".to_owned()), config: None }),
        readonly_rootfs: Some(true),
        security_opt: texts(&["no-new-privileges", "label=disable"]),
        userns_mode: Some("host".to_owned()),
        cap_drop: texts(&["ALL"]),
        cap_add: texts(&capabilities),
        memory: Some(AgentPlan::MEMORY_MAX.cast_signed()),
        oom_score_adj: if plan.confirms_commits { None } else { Some(OOM_SCORE_ADJUSTMENT) },
        cpu_shares: if has_weights { Some(CPU_SHARES) } else { None },
        blkio_weight: if has_weights { Some(IO_WEIGHT) } else { None },
        ..HostConfig::default()
    };
    let mut body = ContainerCreateBody {
        image: Some(image.to_owned()),
        entrypoint: texts(&[PROGRAM]),
        cmd: Some(plan.arguments.clone()),
        // With only the mode `none`, the engine still sets up a sandbox, which doubles the start.
        network_disabled: Some(true),
        // Otherwise rustic searches for the time zone at each time that it formats.
        env: texts(&["TZ=UTC0"]),
        // As the first process it would ignore SIGTERM, and delay the stop of the engine.
        stop_signal: Some("SIGKILL".to_owned()),
        labels: Some([(AGENT_LABEL.to_owned(), plan.owner.clone())].into()),
        host_config: Some(host),
        ..ContainerCreateBody::default()
    };
    if let Some(server) = &plan.beside {
        server.admit(&mut body);
    }
    body
}

/// Unlike the short form, this form of a bind never creates its source.
fn mount(mount: &AgentMount) -> Mount {
    let (kind, source, volume_options) = match &mount.source {
        AgentSource::Path(path) => (MountType::BIND, path, None),
        AgentSource::Volume(name) => {
            let labels = Some([(INVENTED_LABEL.to_owned(), String::new())].into());
            let options = MountVolumeOptions { no_copy: Some(true), labels, ..Default::default() };
            (MountType::VOLUME, name, Some(options))
        }
    };
    Mount {
        typ: Some(kind),
        source: Some(source.clone()),
        target: Some(mount.target.clone()),
        read_only: Some(!mount.is_writable),
        volume_options,
        ..Mount::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_agent_that_writes_can_change_owners() {
        let capabilities = |may_write, is_remapped, scratch| {
            let plan = AgentPlan {
                name: String::new(),
                owner: String::new(),
                arguments: vec![],
                mounts: vec![],
                may_write,
                has_trusted_attributes: false,
                scratch,
                beside: None,
                confirms_commits: false,
            };
            let host = body(&plan, "image", is_remapped, true).host_config.unwrap();
            assert_eq!((host.cap_drop.unwrap(), host.binds), (vec!["ALL".to_owned()], None));
            host.cap_add.unwrap().join(" ")
        };
        assert_eq!(capabilities(false, false, None), "DAC_READ_SEARCH");
        assert_eq!(capabilities(false, true, None), "DAC_READ_SEARCH DAC_OVERRIDE");
        assert!(capabilities(true, false, None).contains("CHOWN"));
        assert_eq!(capabilities(false, true, Some("/work".to_owned())), "");
    }
}
