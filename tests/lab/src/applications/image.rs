//! Builds an application's image by its recipe, and keeps the archive in `target/images`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};

use super::{StockPostgres, read, source};
use crate::binaries::artifacts::WORKSPACE;
use crate::lab::Lab;
use crate::packages::debian::{Program, conda_root};
use crate::packages::debian_suite::{cache_key, once, unpack_packages};
use crate::run::run;

const BUILD_SCRIPT: &str = "images/build.sh";

/// The settings of each image with Apache.
const APACHE_SETTINGS: &str = "images/apache.conf";

/// The packages of Debian 12 from which a recipe takes its files, unless it has its own list.
const PACKAGES: &str = "images/packages.txt";

/// The recipe of each [`StockPostgres`].
const STOCK_POSTGRES: &str = "stock-postgres";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Image {
    /// The directory below `images`.
    recipe: &'static str,
    tag: &'static str,
    /// The packages of conda-forge for each installation of PostgreSQL in the image.
    servers: &'static [&'static str],
}

impl Image {
    pub(super) const WORDPRESS: Image = Image::new("wordpress", "wordpress:6");
    pub(super) const MARIADB: Image = Image::new("mariadb", "mariadb:10.11");
    pub(super) const GITEA: Image = Image::new("gitea", "gitea/gitea:1");
    pub(super) const POSTGRES: Image = Image::new("postgres", "postgres:15");
    pub(super) const MEDIAWIKI: Image = Image::new("mediawiki", "mediawiki:1.39");
    pub(super) const MYSQL: Image = Image::new("mysql", "mysql:9");
    pub(super) const MONGO: Image = Image::new("mongo", "mongo:8");
    pub(super) const REDIS: Image = Image::new("redis", "redis:7");
    pub(super) const UPLOADS: Image = Image::new("uploads", "uploads:1");
    pub(super) const DJANGO: Image = Image::new("django", "gallery:1");
    pub(super) const PGBOUNCER: Image = Image::new("pgbouncer", "edoburu/pgbouncer:1.18.0");
    /// Unlike [`Image::POSTGRES`], it has the programs for an upgrade.
    pub(super) const STOCK_POSTGRES_13: Image =
        Image::stock_postgres(StockPostgres::V13.tag(), &["postgresql=13"]);

    const fn new(recipe: &'static str, tag: &'static str) -> Image {
        Image { recipe, tag, servers: &[] }
    }

    pub(super) const fn stock_postgres(
        tag: &'static str,
        servers: &'static [&'static str],
    ) -> Image {
        Image { recipe: STOCK_POSTGRES, tag, servers }
    }

    pub(super) fn tag(self) -> &'static str {
        self.tag
    }

    pub(super) fn import(self, lab: &Lab) -> Result<()> {
        let archive = self.archive()?;
        for host in lab.hosts() {
            let loaded = host.docker(["load"]).stdin(File::open(&archive)?).output()?;
            let errors = String::from_utf8_lossy(&loaded.stderr);
            ensure!(loaded.status.success(), "cannot load {}: {errors}", archive.display());
            host.sync_disk()?;
        }
        Ok(())
    }

    fn archive(self) -> Result<PathBuf> {
        let name = format!("target/images/{}-{}", self.recipe, cache_key(&self.inputs()?));
        let directory = Path::new(WORKSPACE).canonicalize()?.join(name);
        let archive = directory.join("image.tar");
        let what = format!("the image {}", self.tag);
        once(&directory, &what, || archive.is_file(), |staging| self.build(staging))?;
        Ok(archive)
    }

    /// Returns all text that decides the content of the image.
    fn inputs(self) -> Result<String> {
        let mut paths =
            BTreeSet::from([source(BUILD_SCRIPT), source(APACHE_SETTINGS), self.package_list()]);
        for entry in fs::read_dir(source("images").join(self.recipe))? {
            paths.insert(entry?.path());
        }
        let mut text = format!("{}{}", self.tag, self.servers.concat());
        for path in paths {
            text.push_str(&read(&path)?);
        }
        Ok(text)
    }

    fn build(self, directory: &Path) -> Result<()> {
        let mut script = Command::new("bash");
        if let Some((packages, program)) = self.conda_program() {
            Program::of_conda_forge(packages, program)?;
            script.env("CONDA", conda_root(program));
        }
        let servers = self.servers.iter().map(|packages| install_server(packages));
        script.env("SERVERS", servers.collect::<Result<Vec<_>>>()?.join(" "));
        let packages = read(&self.package_list())?;
        let name = format!("applications-{}", cache_key(&packages));
        let unpacked = unpack_packages(&name, "bookworm", &Vec::from_iter(packages.lines()))?;
        script.arg(source(BUILD_SCRIPT)).args([self.recipe, self.tag]);
        run(script.arg(unpacked).arg(directory))
    }

    /// Returns the packages of conda-forge that the recipe needs, and their main program.
    fn conda_program(self) -> Option<(&'static str, &'static str)> {
        match self {
            Image::GITEA => Some(("gitea=1", "gitea")),
            Image::MYSQL => Some(("mysql-server=9 mysql-client=9", "mysqld")),
            Image::MONGO => Some(("mongodb=8", "mongod")),
            _ => None,
        }
    }

    fn package_list(self) -> PathBuf {
        let own = source("images").join(self.recipe).join("packages.txt");
        if own.is_file() { own } else { source(PACKAGES) }
    }
}

/// Installs packages such as `postgresql=16 pgvector`, and returns their directory.
fn install_server(packages: &str) -> Result<String> {
    let root = conda_root(&packages.replace("postgresql=", "pg").replace(' ', "-"));
    Program::in_conda_root(&root, packages, "postgres")?;
    Ok(root.display().to_string())
}
