//! The files of a commit as a follow reads them: nothing outside the repository, and no variable of
//! the process.
//!
//! The agent's container has no files of the host, so these rules are a second barrier there. They
//! also apply to the checkout that `follow add` deploys, which then fails before the first change.

pub(crate) mod directories;
mod rules;
#[cfg(test)]
mod tests;

use crate::project::age_keys::AgeKeys;
use crate::project::input_flags::InputFlags;
use crate::project::manifest::OsFiles;
use jaco_endpoints::view::FollowValues;
use jaco_manifest::{FileKind, Files};
use jaco_model::entity::FollowProject;
use jaco_model::spec::SecretText;
use std::io::{self, ErrorKind};
use std::path::{Component, Path, PathBuf};

/// The variables that a follow sets itself: the project's directory, and the id of the commit.
pub(crate) const OWN_VARIABLES: [&str; 2] = ["PWD", "JACO_COMMIT"];

/// The most symbolic links in one path, as on Linux.
const LINKS_MAX: u32 = 40;

/// A commit in a directory.
#[derive(Clone, Debug, Default)]
pub struct Commit {
    pub id: String,
    /// The absolute path of the directory, without links.
    pub root: PathBuf,
    /// Relative to `root`.
    pub submodules: Vec<PathBuf>,
    /// Relative to `root`.
    pub lfs_files: Vec<PathBuf>,
}

impl Commit {
    /// Returns the flags with which `apply` loads a followed project from this commit.
    pub fn into_flags(
        self,
        name: Option<&str>,
        project: &FollowProject,
        values: &FollowValues,
    ) -> InputFlags {
        let mut directory = self.root.join(&project.path).components().collect::<PathBuf>();
        if directory.is_file() {
            directory.pop();
        }
        let given = values.env.iter().map(|(key, value)| format!("{key}={}", value.reveal()));
        // As flags they also reach a project that ignores the environment of the process.
        let own = OWN_VARIABLES.iter().zip([directory.display().to_string(), self.id.clone()]);
        InputFlags {
            // The prefix keeps a file named `-` from being standard input.
            path: Some(format!("./{}", project.path)),
            compose: project.compose.clone(),
            jaco: project.jaco.clone(),
            name: name.map(str::to_owned),
            profile: project.profiles.clone(),
            env_file: project.env_files.clone(),
            env: given.chain(own.map(|(key, value)| format!("{key}={value}"))).collect(),
            age_keys: AgeKeys::Text(values.age_key.clone().unwrap_or_else(|| SecretText::new(""))),
            strict: project.strict,
            routes_from_labels: project.routes_from_labels,
            commit: Some(self),
        }
    }

    /// Returns the place in the repository to which an absolute path leads, if it may be read.
    pub(crate) fn resolve(&self, path: &Path) -> io::Result<PathBuf> {
        let relative = path.strip_prefix(&self.root).map_err(|_| outside())?;
        let place = self.walk(PathBuf::new(), relative, &mut 0)?;
        self.check_fetched(|unfetched| place.starts_with(unfetched))?;
        Ok(place)
    }

    /// Follows `path` from `place`. Unlike `canonicalize`, it looks at nothing outside the
    /// repository, so an error does not tell whether a file exists there.
    fn walk(&self, mut place: PathBuf, path: &Path, links: &mut u32) -> io::Result<PathBuf> {
        for component in path.components() {
            match component {
                Component::CurDir => {}
                Component::ParentDir => place = place.parent().ok_or_else(outside)?.to_owned(),
                Component::RootDir | Component::Prefix(_) => return Err(outside()),
                Component::Normal(name) => match link_target(&self.root.join(&place).join(name))? {
                    None => place.push(name),
                    Some(_) if *links == LINKS_MAX => {
                        return Err(io::Error::other("it leads through too many symbolic links"));
                    }
                    Some(target) => {
                        *links += 1;
                        place = self.walk(place, &target, links)?;
                    }
                },
            }
        }
        Ok(place)
    }

    /// Fails if a submodule or an LFS file `is_used`, because the commit lacks their content.
    fn check_fetched(&self, is_used: impl Fn(&Path) -> bool) -> io::Result<()> {
        for (paths, kind) in [(&self.submodules, "a submodule"), (&self.lfs_files, "in Git LFS")] {
            if let Some(path) = paths.iter().find(|path| is_used(path)) {
                let message = format!(
                    "{} is {kind}, which a follow does not fetch; commit the content itself, or \
                     put it into an image",
                    path.display()
                );
                return Err(io::Error::new(ErrorKind::Unsupported, message));
            }
        }
        Ok(())
    }
}

impl Files for Commit {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        self.resolve(path)?;
        OsFiles.read(path)
    }

    fn kind(&self, path: &Path) -> io::Result<FileKind> {
        match self.resolve(path) {
            Ok(_) => OsFiles.kind(path),
            // Reading it gives the reason, whereas a missing `.env` would be skipped in silence.
            Err(_) if path.starts_with(&self.root) => Ok(FileKind::File),
            Err(_) => Ok(FileKind::Missing),
        }
    }

    fn is_dir_empty(&self, path: &Path) -> io::Result<bool> {
        self.resolve(path)?;
        OsFiles.is_dir_empty(path)
    }
}

/// Returns `None` only if the path is certainly no link. One that is too long to examine may be one.
fn link_target(path: &Path) -> io::Result<Option<PathBuf>> {
    use ErrorKind::{InvalidInput, NotADirectory, NotFound};
    match path.read_link() {
        Ok(target) => Ok(Some(target)),
        Err(error) if matches!(error.kind(), InvalidInput | NotFound | NotADirectory) => Ok(None),
        Err(error) => Err(error),
    }
}

fn outside() -> io::Error {
    io::Error::other("it leads out of the repository, and a follow reads only committed files")
}
