//! The engine's settings that affect the files which the daemon mounts: SELinux and `userns-remap`.

use bollard::models::SystemInfo;
use jaco_model::spec::IdShift;

/// The ways in which an engine confines its containers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Confinement {
    /// Containers can read only files with a container's label.
    pub(crate) has_selinux: bool,
    pub(crate) shift: IdShift,
}

impl Confinement {
    pub(crate) fn of(info: &SystemInfo) -> Confinement {
        let has = |name: &str| {
            let mut options = info.security_options.iter().flatten();
            options.any(|option| option.split(',').next() == Some(name))
        };
        // The engine reports the remapped ids only in its directory: `/var/lib/docker/<uid>.<gid>`.
        let remapped = || {
            let (uid, gid) = info.docker_root_dir.as_ref()?.rsplit('/').next()?.split_once('.')?;
            Some(IdShift { uid: uid.parse().ok()?, gid: gid.parse().ok()? })
        };
        let shift =
            if has("name=userns") { remapped().unwrap_or_default() } else { IdShift::default() };
        Confinement { has_selinux: has("name=selinux"), shift }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selinux_and_remapped_ids_are_read_from_the_engine() {
        for (option, has_selinux, uid, gid) in [
            ("name=seccomp,profile=selinux", false, 0, 0),
            ("name=selinux", true, 0, 0),
            ("name=userns", false, 100_000, 165_536),
        ] {
            let info = SystemInfo {
                security_options: Some(vec![option.to_owned()]),
                docker_root_dir: Some("/var/lib/docker/100000.165536".to_owned()),
                ..SystemInfo::default()
            };
            assert_eq!(
                Confinement::of(&info),
                Confinement { has_selinux, shift: IdShift { uid, gid } }
            );
        }
    }
}
