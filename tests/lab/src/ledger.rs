//! A real database under a steady load of commits, with checks that show a lost or damaged one.
//!
//! The table `accounts` gives the database its size. Each row of `entries` is one commit, which also
//! adds 1 to the balance of a random account. A quarter of each account does not compress.
//!
//! One image is both the server and its client. Its program `/ledger` has these verbs:
//!
//! | verb | action |
//! |---|---|
//! | `serve DIR` | runs the server, and creates the tables if they are missing |
//! | `session HOST` | sends each line of its input to a server, prints the rows, and ends at an error |
//! | `fill ACCOUNTS` | adds the accounts to the server in this container |
//! | `check` | runs the database's own check of the server in this container |
//! | `saturate SECONDS CLIENTS` | commits as fast as it can to the server in this container; only PostgreSQL |
//! | `chore NAME` | performs a [`Chore`] in the server in this container; only PostgreSQL |
//!
//! `python3 /ledger_site.py HOST` is a web application that commits for a [`Visitor`](crate::Visitor).

mod entries;
mod writer;

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

pub use entries::Entries;
pub use writer::{Commit, Writer};

use crate::hosts::host::Host;
use crate::images::files::ImageFiles;
use crate::lab::Lab;
use crate::run::output;
use crate::wait::until;

/// The directory at which a server needs its volume.
pub const DATA: &str = "/data";

/// The directory of the database's files. It is an argument of the server's process.
pub const FILES: &str = "/data/db";

/// The port on which a server listens.
pub const PORT: u16 = 5432;

/// An account takes about 1 kB in each database.
const ACCOUNTS_PER_MEGABYTE: u64 = 1000;

/// Timeout for a server to start, recover and answer.
const START_TIMEOUT: Duration = Duration::from_mins(2);

/// The programs of PostgreSQL that the benchmarks and their peers need.
const BENCHMARK_PROGRAMS: [&str; 5] =
    ["pgbench", "pg_ctl", "pg_receivewal", "pg_rewind", "pg_waldump"];

const SQLITE_SCRIPT: &str = "#!/bin/sh\nexec python3 /sqlite_ledger.py \"$@\"\n";
const REDIS_SCRIPT: &str = "#!/bin/sh\nexec python3 /redis_ledger.py \"$@\"\n";

/// A program that can keep the ledger.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Database {
    /// Debian's version.
    Postgres,
    /// The oldest version whose WAL is shipped to a standby. It needs `micromamba`.
    Postgres13,
    /// The newest version of conda-forge. It needs `micromamba`.
    Postgres18,
    /// The newest supported version, from Debian experimental.
    Postgres19,
    MariaDb,
    Sqlite,
    /// It keeps an append-only file.
    Redis,
}

/// Work of a PostgreSQL server beside the commits. The verb `check` looks for its results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
    /// Replaces a table by one that `COPY` fills.
    BulkLoad,
    /// Replaces a tablespace in the volume, and fills a table in it.
    Tablespace,
    /// Replaces a second database, and fills a table in it.
    CreateDatabase,
    VacuumFull,
    /// Kills a backend, after which the same server process recovers as from a crash.
    Crash,
}

impl Database {
    /// Returns the name of the image, whose default command is the server.
    #[must_use]
    pub fn image(self) -> &'static str {
        match self {
            Database::Postgres => "ledger-postgres:dev",
            Database::Postgres13 => "ledger-postgres:13",
            Database::Postgres18 => "ledger-postgres:18",
            Database::Postgres19 => "ledger-postgres:19",
            Database::Redis => "ledger-redis:dev",
            Database::MariaDb => "ledger-mariadb:dev",
            Database::Sqlite => "ledger-sqlite:dev",
        }
    }

    #[must_use]
    pub fn is_postgres(self) -> bool {
        matches!(
            self,
            Database::Postgres | Database::Postgres13 | Database::Postgres18 | Database::Postgres19
        )
    }

    /// Imports the image on every host.
    pub fn import(self, lab: &Lab) -> Result<()> {
        let mut files = ImageFiles::plain_python()?;
        files.add_program("coreutils", "sleep")?;
        files.add(Path::new("bin/sh"), Path::new("/bin/dash"))?;
        let mut path = "PATH=/usr/sbin:/usr/bin:/bin".to_owned();
        let (script, stop_signal) = match self {
            Database::Postgres => {
                path = format!("{path}:{}", files.add_postgres()?);
                for name in BENCHMARK_PROGRAMS {
                    files.add_program("postgresql", name)?;
                }
                (include_str!("ledger/postgres.sh"), "SIGINT")
            }
            Database::Postgres13 | Database::Postgres18 => {
                let version = if self == Database::Postgres13 { 13 } else { 18 };
                path = format!("{path}:{}", files.add_conda_postgres(version)?);
                files.add_program("coreutils", "mktemp")?;
                (include_str!("ledger/postgres.sh"), "SIGINT")
            }
            Database::Postgres19 => {
                let programs;
                (files, programs) = ImageFiles::experimental_postgres(19)?;
                path = format!("{path}:{programs}");
                (include_str!("ledger/postgres.sh"), "SIGINT")
            }
            Database::Redis => {
                files.add_program("redis-server", "redis-server")?;
                files.add_program("redis-server", "redis-check-aof")?;
                (REDIS_SCRIPT, "SIGTERM")
            }
            Database::MariaDb => {
                add_mariadb(&mut files)?;
                (include_str!("ledger/mariadb.sh"), "SIGTERM")
            }
            Database::Sqlite => {
                // Python's module needs its library.
                files.add_program("sqlite3", "sqlite3")?;
                (SQLITE_SCRIPT, "SIGTERM")
            }
        };
        let files = files.with_texts(&[
            ("ledger", script),
            ("ledger_writer.py", include_str!("ledger/ledger_writer.py")),
            ("ledger_site.py", include_str!("ledger/ledger_site.py")),
            ("sqlite_ledger.py", include_str!("ledger/sqlite_ledger.py")),
            ("redis_ledger.py", include_str!("ledger/redis_ledger.py")),
            ("audit", include_str!("ledger/audit.sh")),
            ("run/.keep", ""),
            ("var/run/postgresql/.keep", ""),
            ("usr/share/zoneinfo/.keep", ""),
        ]);
        let config = json!({
            "Cmd": ["/ledger", "serve", FILES],
            // Docker passes the name of a stopped container on to a name server that never answers.
            "Env": [path, format!("PORT={PORT}"), "RES_OPTIONS=timeout:1 attempts:1"],
            "StopSignal": stop_signal,
        });
        lab.import_image_everywhere(&files, &config, self.image())
    }

    /// Starts a server on a copy of a volume, which is a directory of the host, and does as
    /// [`Ledger::audit`]. The server changes the copy.
    pub fn audit_copy(self, host: &Host, directory: &Path) -> Result<Entries> {
        let mut docker = host.docker(["run", "--rm", "--network=none"]);
        docker.arg(format!("--volume={}:{DATA}", directory.display()));
        Entries::parse(&output(docker.args([self.image(), "/audit", FILES, entries::QUERY]))?)
    }

    /// Returns the compose service of a server that keeps its files in `volume`.
    #[must_use]
    pub fn server(self, volume: &str) -> Value {
        json!({
            "image": self.image(),
            "pull_policy": "never",
            "volumes": [format!("{volume}:{DATA}")],
            "stop_grace_period": "1m",
            "deploy": { "update_config": { "monitor": "500ms" } },
        })
    }

    /// Returns the compose service of an idle container on `node`, in which a [`Writer`] can run.
    #[must_use]
    pub fn client(self, node: &str) -> Value {
        json!({
            "image": self.image(),
            "pull_policy": "never",
            "command": ["sleep", "infinity"],
            "stop_signal": "SIGKILL",
            "deploy": {
                "update_config": { "monitor": "500ms" },
                "placement": { "constraints": [format!("node.hostname == {node}")] },
            },
        })
    }
}

fn add_mariadb(files: &mut ImageFiles) -> Result<()> {
    for (package, name) in [
        ("coreutils", "cat"),
        ("coreutils", "mkdir"),
        ("mariadb-server", "mariadbd"),
        ("mariadb-server", "mariadb"),
    ] {
        files.add_program(package, name)?;
    }
    Ok(())
}

/// A running container of a [`Database`]'s image.
#[derive(Clone, Debug)]
pub struct Ledger {
    host: Host,
    container: String,
}

impl Ledger {
    /// `container` is a name or an id.
    #[must_use]
    pub fn in_container(host: &Host, container: &str) -> Ledger {
        Ledger { host: host.clone(), container: container.to_owned() }
    }

    /// Gives the new server in this container accounts of about this size. A writer needs some.
    pub fn fill(&self, megabytes: u64) -> Result<()> {
        self.query("SELECT 1")?;
        let accounts = (megabytes * ACCOUNTS_PER_MEGABYTE).to_string();
        output(&mut self.exec(&["/ledger", "fill", &accounts])).map(drop)
    }

    /// Starts committing 100 entries a second from this container to the host `server`.
    pub fn write_to(&self, server: &str) -> Result<Writer> {
        self.write_every(Duration::from_millis(10), server)
    }

    /// Like [`Ledger::write_to`], with one entry in each `interval`.
    pub fn write_every(&self, interval: Duration, server: &str) -> Result<Writer> {
        let seconds = interval.as_secs_f64().to_string();
        Writer::start(self.exec(&["python3", "/ledger_writer.py", server, &seconds]))
    }

    /// Lets clients commit to the PostgreSQL in this container as fast as they can. Returns
    /// the commits per second.
    pub fn saturate(&self, clients: u32, length: Duration) -> Result<f64> {
        let seconds = length.as_secs().to_string();
        let report =
            self.run_between_pauses(&["/ledger", "saturate", &seconds, &clients.to_string()])?;
        let rate = report.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next());
        Ok(rate.with_context(|| format!("no rate in {report}"))?.parse()?)
    }

    /// Returns those of these commits that the server in this container lacks.
    pub fn missing(&self, acknowledged: &[Commit]) -> Result<Vec<Commit>> {
        Ok(Entries::parse(&self.query(entries::QUERY)?)?.missing(acknowledged))
    }

    /// Checks that the server in this container has these commits, that its balances agree with its
    /// entries, and that the database finds no damage. A writer may go on meanwhile.
    pub fn verify(&self, acknowledged: &[Commit]) -> Result<()> {
        let lost = self.audit()?.missing(acknowledged).len();
        ensure!(lost == 0, "{lost} of {} acknowledged rows are lost", acknowledged.len());
        Ok(())
    }

    /// Returns the entries of the server in this container. Fails unless they agree with its balances,
    /// and the database finds no damage.
    pub fn audit(&self) -> Result<Entries> {
        let entries = Entries::parse(&self.query(entries::QUERY)?)?;
        self.run_between_pauses(&["/ledger", "check"])?;
        Ok(entries)
    }

    /// Performs a chore in the PostgreSQL of conda-forge in this container.
    pub fn perform(&self, chore: Chore) -> Result<()> {
        let name = match chore {
            Chore::BulkLoad => "bulk-load",
            Chore::Tablespace => "tablespace",
            Chore::CreateDatabase => "create-database",
            Chore::VacuumFull => "vacuum-full",
            Chore::Crash => "crash",
        };
        self.run_between_pauses(&["/ledger", "chore", name]).map(drop)
    }

    fn run_between_pauses(&self, command: &[&str]) -> Result<String> {
        self.host.exec_between_pauses(&self.container, command)
    }

    /// Sends a statement as soon as the server in this container accepts it.
    pub fn query(&self, statement: &str) -> Result<String> {
        let script = r#"echo "$1;" | /ledger session 127.0.0.1"#;
        let mut refusal = String::new();
        until("the database", START_TIMEOUT, || {
            match output(&mut self.exec(&["sh", "-c", script, "sh", statement])) {
                Ok(rows) => return Ok(Some(rows)),
                Err(error) => refusal = error.to_string(),
            }
            Ok(None)
        })
        .context(refusal)
    }

    fn exec(&self, command: &[&str]) -> Command {
        self.host.docker([&["exec", "--interactive", &self.container], command].concat())
    }
}
