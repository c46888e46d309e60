//! Decides what a copy reads or writes in a container, from its links and mounts.

use futures_util::future::BoxFuture;
use jaco_endpoints::{CopySource, CopyTarget, PathKind, names_directory, no_such_directory};
use jaco_model::{ErrorCode, Fault};
use jaco_runtime::{PathEntry, Storage};
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

/// Looks at one path of the container.
pub(super) type Lookup<'a> =
    &'a (dyn Fn(String) -> BoxFuture<'static, Result<PathEntry, Fault>> + Sync);

/// The file tree of a container.
pub(super) struct Paths<'a> {
    /// The replica's name, for messages.
    replica: &'a str,
    lookup: Lookup<'a>,
    seen: BTreeMap<PathBuf, PathEntry>,
    /// By their paths without links.
    mounts: BTreeMap<PathBuf, Storage>,
}

/// The decision about a download.
#[derive(Debug)]
pub(super) struct Download {
    /// The path to ask the engine for.
    pub(super) path: String,
    pub(super) source: CopySource,
    pub(super) notices: Vec<String>,
}

/// The decision about an upload.
#[derive(Debug)]
pub(super) struct Upload {
    /// Without a staging name.
    pub(super) target: CopyTarget,
    /// True if the files can get their names by hard links, which do not cross mounts.
    pub(super) can_stage: bool,
    pub(super) notices: Vec<String>,
}

impl<'a> Paths<'a> {
    pub(super) async fn new(
        replica: &'a str,
        lookup: Lookup<'a>,
        mut mounts: Vec<(String, Storage)>,
    ) -> Result<Paths<'a>, Fault> {
        let mut paths = Paths { replica, lookup, seen: BTreeMap::new(), mounts: BTreeMap::new() };
        // The runtime mounts parents first, and follows links such as /var/run.
        mounts.sort_by_key(|(path, _)| Path::new(path).components().count());
        for (path, storage) in mounts {
            let (path, _) = paths.resolve(path.as_ref(), true).await?;
            paths.mounts.insert(path, storage);
        }
        Ok(paths)
    }

    pub(super) async fn download(&mut self, given: &str, follows: bool) -> Result<Download, Fault> {
        let (path, found) = self.resolve(given.as_ref(), follows || names_directory(given)).await?;
        self.check_reachable(&path, "cat FILE >COPY")?;
        let shown = format!("{}:{given}", self.replica);
        let source = match found {
            PathKind::Missing => {
                return Err(Fault::new(ErrorCode::NotFound, format!("{shown} does not exist")));
            }
            PathKind::File if names_directory(given) => {
                return Err(Fault::new(ErrorCode::Conflict, format!("{shown} is not a directory")));
            }
            _ if path.parent().is_none() => CopySource::Contents,
            _ => CopySource::new(given, found == PathKind::Directory),
        };
        let left_out = self
            .mounts_below(&path)
            .filter(|(_, storage)| *storage == Storage::Memory)
            .map(|(mount, _)| {
                format!(
                    "{} exists only in memory, and its files are left out",
                    path.join(mount).display()
                )
            });
        let notices = left_out.collect();
        let path = if source == CopySource::Contents { path.join(".") } else { path };
        Ok(Download { path: path.display().to_string(), source, notices })
    }

    pub(super) async fn upload(
        &mut self,
        given: &str,
        source: &CopySource,
    ) -> Result<Upload, Fault> {
        const WRITE: &str = "sh -c 'cat >COPY' <FILE";
        let replica = self.replica;
        let shown = |path: &Path| format!("{replica}:{}", path.display());
        let (mut path, mut found) = self.resolve(given.as_ref(), true).await?;
        self.check_reachable(&path, WRITE)?;
        if let Some(name) = source.name_within(&shown(given.as_ref()), found)? {
            (path, found) = self.resolve(&path.join(name), false).await?;
            self.check_reachable(&path, WRITE)?;
            source.check_replaces(&shown(&path), found)?;
        }
        let refused = |cause| Fault::new(ErrorCode::Conflict, format!("{} {cause}", shown(&path)));
        if self.storage(&path) == Storage::ReadOnly {
            return Err(refused("is read-only; copy into a writable volume"));
        }
        if found == PathKind::File && self.mounts.contains_key(&path) {
            return Err(refused("is a mounted file, which cannot be replaced")
                .with("hint", format!("overwrite it with `jaco exec {replica} {WRITE}`")));
        }
        let (directory, name) = match (found, path.parent(), path.file_name()) {
            (PathKind::Missing | PathKind::File, Some(parent), Some(name)) => {
                (parent, name.to_str())
            }
            _ => (path.as_path(), None),
        };
        if self.resolve(directory, true).await?.1 != PathKind::Directory {
            return Err(no_such_directory(&shown(directory)));
        }
        let unreachable =
            self.mounts_below(&path).filter(|(_, storage)| *storage == Storage::Memory);
        let target = CopyTarget {
            directory: directory.display().to_string(),
            name: name.map(str::to_owned),
            staging: None,
            unreachable: unreachable.map(|(mount, _)| mount.display().to_string()).collect(),
        };
        let is_one_mount = self.mounts_below(&path).all(|(_, storage)| storage == Storage::Memory);
        let notice =
            format!("{} is not in a volume; the next rollout drops the copy", shown(&path));
        Ok(Upload {
            target,
            can_stage: is_one_mount && *source != CopySource::Archive,
            notices: Vec::from_iter((self.storage(&path) == Storage::Layer).then_some(notice)),
        })
    }

    /// Returns the absolute path without links, and what is there. A link at the end counts as a file
    /// unless `follows`.
    async fn resolve(&mut self, given: &Path, follows: bool) -> Result<(PathBuf, PathKind), Fault> {
        let mut path = PathBuf::from("/");
        let mut found = PathEntry::Directory;
        let mut parts = given.components().peekable();
        while let Some(part) = parts.next() {
            match part {
                Component::Normal(name) => path.push(name),
                Component::ParentDir => _ = path.pop(),
                _ => continue,
            }
            found = match found {
                PathEntry::Directory => self.entry(&path).await?,
                _ => PathEntry::Missing,
            };
            if let PathEntry::Link(end) = &found
                && (follows || parts.peek().is_some())
            {
                path = end.into();
                found = self.entry(&path).await?;
            }
        }
        let kind = match found {
            PathEntry::Missing => PathKind::Missing,
            PathEntry::Directory => PathKind::Directory,
            PathEntry::File | PathEntry::Link(_) => PathKind::File,
        };
        Ok((path, kind))
    }

    async fn entry(&mut self, path: &Path) -> Result<PathEntry, Fault> {
        // The engine would show what the mount hides. Only the way to a mount below matters here.
        if self.storage(path) == Storage::Memory {
            return Ok(PathEntry::Directory);
        }
        if !self.seen.contains_key(path) {
            let entry = (self.lookup)(path.display().to_string()).await?;
            self.seen.insert(path.to_owned(), entry);
        }
        Ok(self.seen[path].clone())
    }

    fn storage(&self, path: &Path) -> Storage {
        path.ancestors()
            .find_map(|ancestor| self.mounts.get(ancestor).copied())
            .unwrap_or(Storage::Layer)
    }

    /// Returns the mount points below `path`, relative to it.
    fn mounts_below<'s>(&'s self, path: &'s Path) -> impl Iterator<Item = (&'s Path, Storage)> {
        let others = self.mounts.iter().filter(move |(point, _)| *point != path);
        others.filter_map(move |(point, storage)| Some((point.strip_prefix(path).ok()?, *storage)))
    }

    fn check_reachable(&self, path: &Path, command: &str) -> Result<(), Fault> {
        if self.storage(path) != Storage::Memory {
            return Ok(());
        }
        let replica = self.replica;
        let path = path.display();
        let message = format!(
            "{replica}:{path} is on a tmpfs or a file system of the kernel, which cp cannot reach; \
             use `jaco exec {replica} {command}`"
        );
        Err(Fault::new(ErrorCode::Unsupported, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    fn lookup(path: String) -> BoxFuture<'static, Result<PathEntry, Fault>> {
        let entry = match path.as_str() {
            "/" | "/app" | "/app/data" | "/app/data/file" | "/app/data/sub" | "/conf" | "/etc"
            | "/run" | "/run/shared" | "/var" => PathEntry::Directory,
            "/etc/file" | "/etc/mounted" | "/run/hidden" => PathEntry::File,
            "/current" => PathEntry::Link("/app/data".to_owned()),
            "/dangling" => PathEntry::Link("/etc/new".to_owned()),
            "/var/run" => PathEntry::Link("/run".to_owned()),
            _ => PathEntry::Missing,
        };
        std::future::ready(Ok(entry)).boxed()
    }

    fn paths() -> Paths<'static> {
        let mounts = [
            ("/run/shared/", Storage::Volume),
            ("/", Storage::Layer),
            ("/dev", Storage::Memory),
            ("/var/run", Storage::Memory),
            ("/app/data", Storage::Volume),
            ("/conf", Storage::ReadOnly),
            ("/etc/mounted", Storage::Volume),
        ];
        let mounts = mounts.map(|(path, storage)| (path.to_owned(), storage));
        Paths::new("r", &lookup, mounts.into()).now_or_never().unwrap().unwrap()
    }

    #[test]
    fn downloads() {
        let cases = [
            ("etc/file", false, r#"/etc/file File { name: "file" } 0"#),
            ("/current", false, r#"/current File { name: "current" } 0"#),
            ("/current", true, r#"/app/data Directory { name: "current" } 0"#),
            ("/current/", false, r#"/app/data Directory { name: "current" } 0"#),
            ("/current/../data/.", false, "/app/data/. Contents 0"),
            ("/", false, "/. Contents 2"),
            ("/var/run/shared", false, r#"/run/shared Directory { name: "shared" } 0"#),
            ("/dangling", true, "r:/dangling does not exist"),
            ("/etc/file/below", false, "r:/etc/file/below does not exist"),
            ("/etc/file/", false, "r:/etc/file/ is not a directory"),
            ("/run/hidden", false, "r:/run/hidden is on a tmpfs"),
            ("/etc/../dev/shm/x", false, "r:/dev/shm/x is on a tmpfs"),
        ];
        for (given, follows, expected) in cases {
            let outcome = match paths().download(given, follows).now_or_never().unwrap() {
                Ok(plan) => format!("{} {:?} {}", plan.path, plan.source, plan.notices.len()),
                Err(fault) => fault.message,
            };
            assert!(outcome.starts_with(expected), "{given}: {outcome}");
        }
    }

    #[test]
    fn uploads() {
        // The directory, the name, whether files are staged, the unreachable names and the notices.
        let cases = [
            ("file", "/etc", r#"/etc Some("file") true [] 1"#),
            ("file", "/dangling", r#"/etc Some("new") true [] 1"#),
            ("file", "current/new", r#"/app/data Some("new") true [] 0"#),
            ("file", "/var/run/shared/", r#"/run/shared Some("file") true [] 0"#),
            ("dir", "/current", r#"/app/data Some("dir") true [] 0"#),
            ("data", "/app", "/app/data None true [] 0"),
            ("dir/.", "/app", "/app None false [] 1"),
            ("-", "/", r#"/ None false ["dev", "run"] 1"#),
            ("-", "/app/data", "/app/data None false [] 0"),
            ("file", "/app/data", "a file cannot replace the directory r:/app/data/file"),
            ("current", "/", "a directory cannot replace the file r:/current"),
            ("file", "/none/new", "the directory r:/none does not exist"),
            ("file", "/conf", "r:/conf/file is read-only"),
            ("file", "/etc/mounted", "r:/etc/mounted is a mounted file"),
            ("file", "/var/run/new", "r:/run/new is on a tmpfs"),
            ("run", "/", "r:/run is on a tmpfs"),
        ];
        for (local, given, expected) in cases {
            let source = match local {
                "-" => CopySource::Archive,
                _ => CopySource::new(local, local != "file"),
            };
            let outcome = match paths().upload(given, &source).now_or_never().unwrap() {
                Ok(Upload { target, can_stage, notices }) => {
                    let CopyTarget { directory, name, unreachable, .. } = target;
                    format!("{directory} {name:?} {can_stage} {unreachable:?} {}", notices.len())
                }
                Err(fault) => fault.message,
            };
            assert!(outcome.starts_with(expected), "{local} to {given}: {outcome}");
        }
    }
}
