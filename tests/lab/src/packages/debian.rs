//! Runs programs from Debian packages without installing them, because installing some of them
//! would start a server on the machine. Programs that Debian lacks come from conda-forge.

use std::env;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::layout::DATA_ROOT;
use crate::packages::apt::Apt;
use crate::packages::debian_suite::{once, staging_of};
use crate::report::report;
use crate::run::run;

/// A program and the location of its libraries.
#[derive(Debug, Clone)]
pub struct Program {
    path: PathBuf,
    /// Directory that the package was unpacked into; `None` if it uses the machine's libraries.
    root: Option<PathBuf>,
}

impl Program {
    /// Finds the program `name`. If it is not installed, unpacks `package` and its missing
    /// dependencies under `target/debian`.
    pub fn fetch(package: &str, name: &str) -> Result<Program> {
        let search = env::var("PATH").unwrap_or_default();
        let installed = search.split(':').map(|directory| Path::new(directory).join(name));
        if let Some(path) =
            find(Path::new("/"), name).or(installed.into_iter().find(|path| path.is_file()))
        {
            return Ok(Program { path, root: None });
        }
        let parent = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../../target/debian"));
        fs::create_dir_all(parent)?;
        let root = parent.canonicalize()?.join(package);
        // Tests run as separate processes. One downloads while the others wait for the lock.
        let lock = File::options().create(true).append(true).open(parent.join("lock"))?;
        lock.lock().context("lock of the unpacked packages")?;
        if find(&root, name).is_none() {
            report(&format!("downloading {package}"));
            download(package, &root).with_context(|| format!("package {package}"))?;
        }
        let path = find(&root, name).with_context(|| format!("{package} has no {name}"))?;
        Ok(Program { path, root: Some(root) })
    }

    /// Returns Knot, an authoritative DNS server.
    pub fn knotd() -> Result<Program> {
        Program::fetch("knot", "knotd")
    }

    /// Returns the Prometheus server.
    pub fn prometheus() -> Result<Program> {
        Program::fetch("prometheus", "prometheus")
    }

    /// Returns the tool that checks and tests Prometheus rules.
    pub fn promtool() -> Result<Program> {
        Program::fetch("prometheus", "promtool")
    }

    /// Returns OpenSSH's server.
    pub fn sshd() -> Result<Program> {
        Program::fetch("openssh-server", "sshd")
    }

    /// Returns the Pebble of Debian 14. Unlike Debian 12's, it supports ARI and `Retry-After`.
    pub fn pebble() -> Result<Program> {
        Program::of_forky("pebble", "usr/bin/pebble")
    }

    /// Returns Docker Compose 2, whose `config` command needs no engine.
    pub fn compose() -> Result<Program> {
        Program::of_forky("docker-compose", "usr/libexec/docker/cli-plugins/docker-compose")
    }

    /// Returns the plug-in through which `docker build` uses BuildKit.
    pub fn buildx() -> Result<Program> {
        Program::of_forky("docker-buildx", "usr/libexec/docker/cli-plugins/docker-buildx")
    }

    /// Gives buildx to a Docker client whose `DOCKER_CONFIG` is `config`.
    pub fn link_buildx(config: &Path) -> Result<()> {
        let plugins = config.join("cli-plugins");
        fs::create_dir_all(&plugins)?;
        Ok(std::os::unix::fs::symlink(Program::buildx()?.path(), plugins.join("docker-buildx"))?)
    }

    /// Returns Traefik, which Debian lacks.
    pub fn traefik() -> Result<Program> {
        Program::of_conda_forge("traefik=3", "traefik")
    }

    /// Returns oauth2-proxy, which Debian lacks.
    pub fn oauth2_proxy() -> Result<Program> {
        Program::of_conda_forge("oauth2-proxy=7", "oauth2-proxy")
    }

    /// Installs a program from conda-forge. Fails on a machine without `micromamba`.
    pub fn of_conda_forge(package: &str, name: &str) -> Result<Program> {
        Program::in_conda_root(&conda_root(name), package, name)
    }

    /// Like [`Program::of_conda_forge`], for a program of a major version of PostgreSQL.
    pub fn of_conda_postgres(version: u8, name: &str) -> Result<Program> {
        let root = conda_root(&format!("pg{version}"));
        let program = Program::in_conda_root(&root, &format!("postgresql={version}"), name)?;
        // The programs seek their files where they were installed.
        match std::os::unix::fs::symlink(&root, staging_of(&root)) {
            Err(error) if error.kind() != std::io::ErrorKind::AlreadyExists => Err(error.into()),
            Ok(()) | Err(_) => Ok(program),
        }
    }

    /// Like [`Program::of_conda_forge`], in a given [`conda_root`]. Spaces separate several packages.
    pub(crate) fn in_conda_root(root: &Path, package: &str, name: &str) -> Result<Program> {
        let path = root.join("bin").join(name);
        ensure!(path.is_file() || has_micromamba(), "{name} needs micromamba in PATH");
        let make = |staging: &Path| {
            let options = "create --yes --quiet --override-channels --channel conda-forge --prefix";
            let mut micromamba = Command::new("micromamba");
            run(micromamba.args(options.split(' ')).arg(staging).args(package.split(' ')))
        };
        once(root, &format!("{package} of conda-forge"), || path.is_file(), make)?;
        Ok(Program { path, root: None })
    }

    fn of_forky(wanted: &str, file: &str) -> Result<Program> {
        let root = Path::new(DATA_ROOT).join(format!("packages/{wanted}-forky"));
        let path = root.join(file);
        let make = |staging: &Path| {
            let apt = Apt::new(staging, "forky")?;
            apt.run(&["update"])?;
            apt.run(&["install", "--download-only", "--yes", "--no-install-recommends", wanted])?;
            // Skip the dependencies; the machine's libraries are sufficient.
            for package in apt.downloaded()? {
                let name = package.file_name().unwrap_or_default().to_string_lossy().into_owned();
                if name.starts_with(&format!("{wanted}_")) {
                    run(Command::new("dpkg-deb").arg("--extract").arg(&package).arg(staging))?;
                }
            }
            fs::remove_dir_all(staging.join("apt")).context("what apt downloaded")
        };
        once(&root, &format!("{wanted} of Debian forky"), || path.is_file(), make)?;
        Ok(Program { path, root: None })
    }

    #[must_use]
    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.envs(self.environment());
        command
    }

    /// Returns the variable through which an unpacked program finds its libraries.
    #[must_use]
    pub fn environment(&self) -> Option<(&'static str, impl AsRef<OsStr>)> {
        Some(("LD_LIBRARY_PATH", libraries(self.root.as_ref()?)))
    }

    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Lists the program and its libraries as (path in an image, path on this machine).
    pub fn files(&self) -> Result<Vec<(PathBuf, PathBuf)>> {
        let root = self.root.as_deref().unwrap_or(Path::new("/"));
        let listed = Command::new("ldd")
            .arg(&self.path)
            .env("LD_LIBRARY_PATH", libraries(root))
            .output()?
            .stdout;
        let listed = String::from_utf8_lossy(&listed);
        let paths = listed.split_whitespace().map(Path::new).chain([self.path()]);
        Ok(paths
            .filter_map(|path| {
                Some((
                    path.strip_prefix(root).or(path.strip_prefix("/")).ok()?.to_owned(),
                    path.to_owned(),
                ))
            })
            .collect())
    }

    /// Returns the library subdirectory `name`, for programs with plug-ins.
    #[must_use]
    pub fn plug_ins(&self, name: &str) -> PathBuf {
        let root = self.root.as_deref().unwrap_or(Path::new("/"));
        let places = [root.join("usr/lib").join(name), libraries(root).join(name)];
        let [first, second] = places;
        if first.is_dir() { first } else { second }
    }
}

/// Returns true if the machine has the client of conda-forge, for which Debian has no package.
#[must_use]
pub fn has_micromamba() -> bool {
    run(Command::new("micromamba").arg("--version")).is_ok()
}

/// Returns the directory of one installation from conda-forge.
pub(crate) fn conda_root(name: &str) -> PathBuf {
    Path::new(DATA_ROOT).join(format!("packages/{name}-conda-forge"))
}

fn libraries(root: &Path) -> PathBuf {
    root.join("usr/lib").join(format!("{}-linux-gnu", env::consts::ARCH))
}

fn find(root: &Path, name: &str) -> Option<PathBuf> {
    let places = ["usr/bin", "usr/sbin", "bin", "sbin"];
    // PostgreSQL has a directory for each version.
    let versions = fs::read_dir(root.join("usr/lib/postgresql")).into_iter().flatten().flatten();
    let places = versions
        .map(|version| version.path().join("bin"))
        .chain(places.map(|place| root.join(place)));
    places.map(|place| place.join(name)).find(|path| path.is_file())
}

fn download(package: &str, root: &Path) -> Result<()> {
    let archives = root.join("archives");
    fs::create_dir_all(archives.join("partial"))?;
    let get = |words: &[&str]| {
        let mut command = Command::new("apt-get");
        command.args(["-qq", "--yes"]).args(words);
        command.env("DEBIAN_FRONTEND", "noninteractive");
        command
    };
    let place = format!("Dir::Cache::archives={}", archives.display());
    let words = ["install", "--download-only", "--no-install-recommends", "-o", &place, package];
    if run(&mut get(&words)).is_err() {
        // The package lists may be stale or missing.
        run(&mut get(&["update"]))?;
        run(&mut get(&words))?;
    }
    let files = fs::read_dir(&archives)?.filter_map(|entry| Some(entry.ok()?.path()));
    let mut count = 0;
    for file in files.filter(|path| path.extension().is_some_and(|end| end == "deb")) {
        run(Command::new("dpkg-deb").arg("-x").arg(&file).arg(root))?;
        count += 1;
    }
    ensure!(count > 0, "apt-get downloaded nothing");
    Ok(())
}
