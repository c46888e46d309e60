//! The copies of a host directory or file. They are beside it, and the primary has the plain name.

use crate::agent::Mounts;
use crate::notes::unreadable;
use crate::purpose::Purpose;
use jaco_agents::engine_fault;
use jaco_kit::task;
use jaco_model::data::PathType;
use jaco_model::entity::{CopyKey, Role, VolumeCopy, numbered_copy};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::{AgentSource, Engine, MountTable, PathContent, path_content, path_type};
use jaco_state::{State, host_of};
use jaco_wire::agent::CopyAction;
use std::collections::BTreeSet;
use std::path::Path;

/// The plain path of a host directory, on the host or in an agent. It need not exist.
#[derive(Debug)]
pub(crate) struct HostDirectory(String);

impl HostDirectory {
    /// Follows links, so that a copy is on the disk of the data and a link to it stays valid.
    pub(crate) async fn find(engine: &Engine, path: &str) -> Result<HostDirectory, Fault> {
        let mut real = engine.real_paths([path.to_owned()].into()).await.map_err(engine_fault)?;
        real.remove(path)
            .map(HostDirectory)
            .ok_or_else(|| refusal(format!("{path} is a socket, a pipe or a device")))
    }

    pub(crate) fn path(&self) -> &Path {
        Path::new(&self.0)
    }

    pub(crate) fn numbered(&self, number: u32) -> String {
        numbered_copy(&self.0, number)
    }

    /// Returns the name for a directory that is in the way of a copy, and has no record.
    fn replaced_by(&self, number: u32) -> String {
        format!("{}.replaced-by-c{number}", self.0)
    }

    /// Returns a mount point that is this directory or below it.
    pub(super) async fn mount_point(&self) -> Result<Option<String>, Fault> {
        let file = Path::new("/proc/self/mountinfo");
        let table = task::blocking(move || MountTable::read(file)).await;
        let table = table.map_err(|error| unreadable(file, &error))?;
        Ok(table.point_within(&self.0).map(str::to_owned))
    }

    /// Fails if the renames after the switch would fail, because nothing can be undone by then.
    pub(crate) async fn check_replaceable(
        &self,
        engine: &Engine,
        state: &State,
        new: &CopyKey,
        purpose: Purpose,
    ) -> Result<(), Fault> {
        self.check_renames(engine, state, new, purpose).await?;
        self.check_number(engine, state, new, purpose).await
    }

    /// Like [`HostDirectory::check_replaceable`], for a copy that has its directory already.
    pub(crate) async fn check_renames(
        &self,
        engine: &Engine,
        state: &State,
        new: &CopyKey,
        purpose: Purpose,
    ) -> Result<(), Fault> {
        if let Some(point) = self.mount_point().await? {
            return Err(has_mount_point(&self.0, &point, purpose));
        }
        let primary = state.primary_copy(&new.name, &new.node);
        if needs_spare_name(primary, &look_up(engine, &self.0).await?) {
            let host = host_of(state, &new.node);
            check_free(engine, &self.replaced_by(new.number), &host, purpose).await?;
        }
        // The switch gives the directory in use one of these numbers.
        let current = primary.map_or(0, |primary| primary.key.number);
        for number in [current, new.number + 1, new.number + 2] {
            self.check_number(engine, state, &CopyKey { number, ..new.clone() }, purpose).await?;
        }
        Ok(())
    }

    /// Fails if the numbered name of a copy is taken by anything but that copy, whole and not in use.
    async fn check_number(
        &self,
        engine: &Engine,
        state: &State,
        key: &CopyKey,
        purpose: Purpose,
    ) -> Result<(), Fault> {
        let record = state.volume_copies.get(key);
        if record.is_some_and(|copy| !matches!(copy.role, Role::Primary | Role::Filling)) {
            return Ok(());
        }
        check_free(engine, &self.numbered(key.number), &host_of(state, &key.node), purpose).await
    }

    /// Mounts the nearest existing directory above this one, and returns this one in the container.
    pub(crate) async fn mount(
        &self,
        engine: &Engine,
        mounts: &mut Mounts,
    ) -> Result<HostDirectory, Fault> {
        let above = self.nearest_above(engine).await?;
        let inside = mounts.writable(AgentSource::Path(above.to_owned()));
        let rest = self.0[above.len()..].trim_start_matches('/');
        Ok(HostDirectory(inside.join(rest).display().to_string()))
    }

    /// Returns the nearest existing directory above this one, whose file system has its copies.
    pub(crate) async fn nearest_above(&self, engine: &Engine) -> Result<&str, Fault> {
        for above in Path::new(&self.0).ancestors().skip(1).filter_map(Path::to_str) {
            if look_up(engine, above).await? != PathContent::Missing {
                return Ok(above);
            }
        }
        Err(refusal(format!("{} has no directory above it", self.0)))
    }

    /// Returns the renames that give the `unmarked` copies their names. `present` has the numbers of
    /// those that have a numbered name now.
    pub(super) fn renames(
        &self,
        primary: Option<&VolumeCopy>,
        unmarked: &[&VolumeCopy],
        present: &BTreeSet<u32>,
    ) -> Vec<CopyAction> {
        let rename = |from: &str, to: &str| CopyAction::Rename { from: from.into(), to: to.into() };
        // Of several, the newest one that has no numbered name is the one with the plain name.
        let retired = unmarked.iter().filter(|copy| copy.role != Role::Primary);
        let numbers = retired.map(|copy| copy.key.number);
        let in_place = numbers.filter(|number| !present.contains(number)).max();
        let aside = in_place.map(|number| self.numbered(number));
        let Some(primary) = primary else {
            return Vec::from_iter(aside.map(|aside| rename(&self.0, &aside)));
        };
        let new = primary.key.number;
        if !present.contains(&new) {
            // The plain name is the primary's already.
            return Vec::new();
        }
        let aside = aside.unwrap_or_else(|| self.replaced_by(new));
        vec![rename(&self.0, &aside), rename(&self.numbered(new), &self.0)]
    }
}

/// Returns the content of a host path.
pub(crate) async fn look_up(engine: &Engine, path: &str) -> Result<PathContent, Fault> {
    path_content(Some(engine), path).await.ok_or_else(|| no_answer(path))
}

pub(crate) async fn type_of(engine: &Engine, path: &str) -> Result<PathType, Fault> {
    path_type(Some(engine), path).await.ok_or_else(|| no_answer(path))
}

fn no_answer(path: &str) -> Fault {
    Fault::new(ErrorCode::DockerError, format!("the lookup of {path} has no answer"))
}

/// Returns true if a switch may set aside a directory that has no record, and so no number.
fn needs_spare_name(primary: Option<&VolumeCopy>, content: &PathContent) -> bool {
    primary.is_none() && *content != PathContent::Missing
}

async fn check_free(
    engine: &Engine,
    path: &str,
    host: &str,
    purpose: Purpose,
) -> Result<(), Fault> {
    if look_up(engine, path).await? != PathContent::Missing {
        return Err(name_taken(path, host, purpose));
    }
    Ok(())
}

fn has_mount_point(path: &str, point: &str, purpose: Purpose) -> Fault {
    if purpose.is_refresh() || purpose == Purpose::Upgrade {
        let article = if purpose == Purpose::Upgrade { "an" } else { "a" };
        let message = format!("{path} cannot be renamed, because {point} is a mount point");
        let hint = format!(
            "{article} {} keeps each copy of a directory beside it; put the data into a directory below \
             the mount point, and bind that one",
            purpose.noun()
        );
        return Fault::new(ErrorCode::ValidationFailed, message).with("hint", hint);
    }
    let hint =
        "`jaco volume restore --overwrite` replaces the files in it, and keeps no retired copy";
    refusal(format!("{path} cannot be replaced, because {point} is a mount point"))
        .with("hint", hint)
}

fn name_taken(path: &str, host: &str, purpose: Purpose) -> Fault {
    let message = format!("the {} needs the name {path} on {host}, which is taken", purpose.noun());
    let hint = "it may have newer data than any backup; move it away, and try again";
    purpose.failure(message).with("hint", hint)
}

fn refusal(message: String) -> Fault {
    Fault::new(ErrorCode::RestoreFailed, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(name: &str, number: u32, role: Role) -> VolumeCopy {
        jaco_fixtures::data::directory_copy(&"me".into(), name, number, role)
    }

    /// Plans for copies that are all unmarked.
    fn renames(primary: Option<u32>, retired: &[u32], present: &[u32]) -> String {
        let primary = primary.map(|number| copy("/d", number, Role::Primary));
        let retired =
            Vec::from_iter(retired.iter().map(|number| copy("/d", *number, Role::Retired)));
        let unmarked = Vec::from_iter(retired.iter().chain(&primary));
        let present = present.iter().copied().collect();
        let actions = HostDirectory("d".to_owned()).renames(primary.as_ref(), &unmarked, &present);
        let show = |action: &CopyAction| match action {
            CopyAction::Rename { from, to } => format!("{}>{}", from.display(), to.display()),
            other => panic!("{other:?}"),
        };
        Vec::from_iter(actions.iter().map(show)).join(" ")
    }

    #[test]
    fn a_switch_goes_on_from_any_point_and_never_moves_the_new_data_away() {
        assert_eq!(renames(Some(1), &[0], &[1]), "d>d.c0 d.c1>d");
        assert!(renames(Some(1), &[0], &[0, 1]).ends_with(" d.c1>d"));
        assert_eq!(renames(Some(1), &[0], &[0]), "");
        assert_eq!(renames(Some(1), &[0], &[]), "", "there was no original");
    }

    #[test]
    fn a_directory_without_a_record_is_kept() {
        assert_eq!(renames(Some(3), &[], &[3]), "d>d.replaced-by-c3 d.c3>d");
    }

    #[test]
    fn only_a_directory_without_a_record_needs_the_spare_name() {
        assert!(needs_spare_name(None, &PathContent::Present));
        assert!(needs_spare_name(None, &PathContent::EmptyDirectory));
        assert!(!needs_spare_name(None, &PathContent::Missing));
        assert!(!needs_spare_name(Some(&copy("/d", 1, Role::Primary)), &PathContent::Present));
    }

    #[test]
    fn a_node_that_returns_retires_the_copy_that_has_the_plain_name() {
        assert_eq!(renames(None, &[0], &[]), "d>d.c0");
        assert_eq!(renames(None, &[0], &[0]), "");
        assert_eq!(renames(None, &[0, 1], &[1]), "d>d.c0", "it has missed its own switch");
        assert_eq!(renames(None, &[0, 1], &[]), "d>d.c1");
    }
}
