//! The files of images with real programs, made from Debian's packages because a lab cannot pull.

mod experimental;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::json;

use crate::images::archive::archive_of;
use crate::lab::Lab;
use crate::packages::debian::{Program, conda_root};
use crate::packages::debian_suite::staging_of;
use crate::packages::python::alembic_packages;
use crate::run::output;

/// The part of the official entrypoint that the examples need.
const POSTGRES_ENTRYPOINT: &str = r#"set -e
[ "$1" = postgres ] || exec "$@"
as="setpriv --reuid 999 --regid 999 --clear-groups"
chown 999:999 "$PGDATA" /var/run/postgresql
if [ ! -f "$PGDATA/PG_VERSION" ]; then
    $as initdb --no-sync --pwfile="$POSTGRES_PASSWORD_FILE"
    echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
    cat /docker-entrypoint-initdb.d/*.sql | $as postgres --single -j postgres
fi
exec $as postgres -h '*'
"#;

/// The programs beside the server that each image of PostgreSQL has.
const POSTGRES_PROGRAMS: [&str; 6] =
    ["initdb", "psql", "pg_basebackup", "pg_controldata", "pg_dump", "pg_isready"];

/// The first version of PostgreSQL that has `pg_amcheck`.
const FIRST_WITH_AMCHECK: u8 = 14;

const POSTGRES_MODULES: [&str; 4] =
    ["amcheck.so", "libpqwalreceiver.so", "plpgsql.so", "dict_snowball.so"];

/// PostgreSQL's own directories in the `share` of an installation from conda-forge.
const POSTGRES_SHARED: [&str; 3] = ["extension", "timezonesets", "tsearch_data"];

/// Directories that no image needs.
const NEEDLESS: [&str; 3] = ["man", "__pycache__", "test"];

/// The contents of an image's files, by their paths.
#[derive(Debug, Clone, Default)]
pub struct ImageFiles(BTreeMap<String, Vec<u8>>);

impl ImageFiles {
    /// Returns the program `name` of a package, with its libraries.
    pub fn program(package: &str, name: &str) -> Result<ImageFiles> {
        let mut image = ImageFiles::default();
        image.add_program(package, name)?;
        Ok(image)
    }

    /// Returns Python, with Alembic and a PostgreSQL driver in `/site`.
    pub fn python() -> Result<ImageFiles> {
        let mut image = ImageFiles::plain_python()?;
        // Python's modules for hashes and TLS load its libraries.
        image.add_program("openssl", "openssl")?;
        image.add(Path::new("site"), &alembic_packages()?)?;
        // The packages' extensions are optional.
        image.0.retain(|path, _| !(path.starts_with("site/") && path.ends_with(".so")));
        Ok(image)
    }

    /// Returns Python with its standard library.
    pub fn plain_python() -> Result<ImageFiles> {
        let mut image = ImageFiles::default();
        let python = image.add_program("python3", "python3")?;
        let query = "import sysconfig; print(sysconfig.get_path('stdlib'))";
        let library = output(python.command().args(["-c", query]))?;
        let library = Path::new(library.trim());
        image.add(library.strip_prefix("/")?, library)?;
        // The files for compilers are large.
        image.0.retain(|path, _| !path.contains("/config-"));
        Ok(image)
    }

    /// Adds PostgreSQL and a shell. Returns the directory of PostgreSQL's programs in the image.
    pub fn add_postgres(&mut self) -> Result<String> {
        for name in POSTGRES_PROGRAMS.into_iter().chain(["pg_amcheck"]) {
            self.add_program("postgresql", name)?;
        }
        self.add_postgres_tools()?;
        // <root>/usr/lib/postgresql/<version>/bin/postgres
        let server = self.add_program("postgresql", "postgres")?;
        let above = |steps| server.path().ancestors().nth(steps).context("PostgreSQL's directory");
        let (root, version) = (above(6)?, above(2)?.strip_prefix(above(3)?)?.display());
        let lib = format!("usr/lib/postgresql/{version}");
        let modules = POSTGRES_MODULES.map(|name| format!("{lib}/lib/{name}"));
        for path in modules.into_iter().chain([format!("usr/share/postgresql/{version}")]) {
            self.add(Path::new(&path), &root.join(&path))?;
        }
        Ok(format!("/{lib}/bin"))
    }

    /// Like [`ImageFiles::add_postgres`] with a major version of conda-forge.
    pub fn add_conda_postgres(&mut self, version: u8) -> Result<String> {
        let root = conda_root(&format!("pg{version}"));
        // The programs seek their files where they were installed.
        let prefix = staging_of(&root);
        let inside = prefix.strip_prefix("/")?;
        let checker = (version >= FIRST_WITH_AMCHECK).then_some("pg_amcheck");
        for name in POSTGRES_PROGRAMS.into_iter().chain(["postgres"]).chain(checker) {
            let program = Program::in_conda_root(&root, &format!("postgresql={version}"), name)?;
            self.add_installed(&program, &root, inside)?;
        }
        for name in POSTGRES_MODULES {
            self.add(&inside.join("lib").join(name), &root.join("lib").join(name))?;
        }
        for entry in fs::read_dir(root.join("share"))?.flatten() {
            let name = entry.file_name();
            if entry.path().is_file() || POSTGRES_SHARED.iter().any(|wanted| name == *wanted) {
                self.add(&inside.join("share").join(name), &entry.path())?;
            }
        }
        self.add(&inside.join("share/zoneinfo/UTC"), &root.join("share/zoneinfo/UTC"))?;
        self.add_postgres_tools()?;
        Ok(prefix.join("bin").display().to_string())
    }

    /// Adds the shell and the programs with which scripts start PostgreSQL.
    fn add_postgres_tools(&mut self) -> Result<()> {
        for name in ["cat", "chown", "sleep", "stat"] {
            self.add_program("coreutils", name)?;
        }
        self.add_program("util-linux", "setpriv")?;
        self.add(Path::new("bin/sh"), Path::new("/bin/dash"))
    }

    /// Adds the program `name` of a package, with its libraries.
    pub fn add_program(&mut self, package: &str, name: &str) -> Result<Program> {
        let program = Program::fetch(package, name)?;
        program.files()?.iter().try_for_each(|(inside, source)| self.add(inside, source))?;
        Ok(program)
    }

    /// Adds programs of a package of conda-forge, such as `mysql=9`, with their libraries to `/usr`.
    pub fn add_conda_programs(&mut self, package: &str, names: &[&str]) -> Result<()> {
        let root = conda_root(&package.replace('=', ""));
        for name in names {
            let program = Program::in_conda_root(&root, package, name)?;
            self.add_installed(&program, &root, Path::new("usr"))?;
        }
        Ok(())
    }

    /// Adds a program with its libraries. The files below `root` go to the directory `inside`.
    fn add_installed(&mut self, program: &Program, root: &Path, inside: &Path) -> Result<()> {
        for (place, source) in program.files()? {
            let Ok(below) = source.strip_prefix(root) else {
                self.add(&place, &source)?;
                continue;
            };
            let below = below.strip_prefix("bin/..").unwrap_or(below);
            self.add(&inside.join(PathBuf::from_iter(below.components())), &source)?;
        }
        Ok(())
    }

    /// Adds a file or a directory of this machine.
    pub fn add(&mut self, inside: &Path, source: &Path) -> Result<()> {
        if source.is_file() {
            self.0.insert(inside.display().to_string(), fs::read(source)?);
        } else if source.is_dir() && !NEEDLESS.iter().any(|name| source.ends_with(name)) {
            for entry in fs::read_dir(source)?.flatten() {
                self.add(&inside.join(entry.file_name()), &entry.path())?;
            }
        }
        Ok(())
    }

    /// Returns the files with `texts`, users and groups, for [`Lab::import_image_everywhere`].
    #[must_use]
    pub fn with_texts(self, texts: &[(&str, &str)]) -> Vec<(String, Vec<u8>)> {
        let users = [
            ("etc/passwd", "root:x:0:0::/:\npostgres:x:999:999::/:\nnobody:x:65534:65534::/:\n"),
            ("etc/group", "root:x:0:\nnogroup:x:65534:\n"),
        ];
        self.0
            .into_iter()
            .chain(texts.iter().chain(&users).map(|(path, text)| ((*path).into(), (*text).into())))
            .collect()
    }

    /// Adds PostgreSQL and `texts`, and returns an archive for `docker load`. The image runs the
    /// server, or any other command that it is given.
    pub fn into_postgres_image(mut self, texts: &[(&str, &str)], tag: &str) -> Result<Vec<u8>> {
        let programs = self.add_postgres()?;
        let config = json!({
            "Entrypoint": ["sh", "/entrypoint"],
            "Cmd": ["postgres"],
            "Env": [format!("PATH={programs}:/usr/bin:/bin"), "PGDATA=/var/lib/postgresql/data"],
            "Volumes": { "/var/lib/postgresql/data": {} },
            "StopSignal": "SIGINT",
        });
        let own = [
            ("entrypoint", POSTGRES_ENTRYPOINT),
            ("var/run/postgresql/.keep", ""),
            ("usr/share/zoneinfo/.keep", ""),
        ];
        let files = self.with_texts(&[&own[..], texts].concat());
        let files = files.iter().map(|(path, content)| (path.as_str(), content.as_slice()));
        archive_of(&Vec::from_iter(files), &config, tag)
    }
}

impl Lab {
    /// Imports PostgreSQL as `postgres:15` on every host.
    pub fn import_postgres(&self) -> Result<()> {
        self.load_everywhere(&ImageFiles::default().into_postgres_image(&[], "postgres:15")?)
    }
}
