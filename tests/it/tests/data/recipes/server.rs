//! Real databases in images that are laid out as the official ones.

use std::path::Path;

use anyhow::{Context, Result};
use jaco_it::{Cluster, quick_update};
use jaco_lab::ImageFiles;
use serde_json::{Value, json};

/// An image of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Server {
    Postgres,
    /// Debian's version, with the `VOLUME` and the `PGDATA` of `postgres:18`.
    Postgres18,
    MySql,
    MariaDb,
    Sqlite,
    Redis,
    Valkey,
}

impl Server {
    /// Loads the image on each host.
    pub(crate) fn import(self, c: &Cluster) -> Result<()> {
        let mut files = ImageFiles::program("tar", "tar")?;
        files.add(Path::new("bin/sh"), Path::new("/bin/dash"))?;
        for name in ["cat", "chmod", "cp", "mkdir", "mv", "sleep"] {
            files.add_program("coreutils", name)?;
        }
        let programs = self.add_programs(&mut files)?;
        let mut variables = vec![format!("PATH={programs}:/usr/bin:/bin")];
        variables.extend(self.variable().map(str::to_owned));
        let (entrypoint, signal) = match self {
            Server::Postgres | Server::Postgres18 => (include_str!("postgres.sh"), "SIGINT"),
            Server::MySql => (include_str!("mysql.sh"), "SIGTERM"),
            Server::MariaDb => (include_str!("mariadb.sh"), "SIGTERM"),
            Server::Sqlite => (include_str!("sqlite.sh"), "SIGKILL"),
            Server::Redis | Server::Valkey => ("cd /data && exec \"$@\"", "SIGTERM"),
        };
        let files = files.with_texts(&[
            ("entrypoint", entrypoint),
            ("run/mysqld/.keep", ""),
            ("tmp/.keep", ""),
            ("usr/share/zoneinfo/.keep", ""),
            ("var/run/postgresql/.keep", ""),
        ]);
        let volume = self.volume();
        let config = json!({
            "Entrypoint": ["sh", "/entrypoint"],
            "Cmd": [self.program()],
            "Env": variables,
            "Volumes": { volume: {} },
            "StopSignal": signal,
        });
        c.lab().import_image_everywhere(&files, &config, self.image())
    }

    /// Returns a further directory for the `PATH`.
    fn add_programs(self, files: &mut ImageFiles) -> Result<String> {
        match self {
            Server::Postgres | Server::Postgres18 => return files.add_postgres(),
            Server::MySql => {
                files.add_conda_programs("mysql=9", &["mysqld", "mysql", "mysqldump"])?
            }
            Server::MariaDb => add_mariadb(files)?,
            Server::Sqlite => {
                files.add_program("sqlite3", "sqlite3")?;
            }
            Server::Redis => {
                files.add_program("redis-server", "redis-server")?;
                files.add_program("redis-server", "redis-cli")?;
            }
            Server::Valkey => {
                files.add_conda_programs("valkey-server=9", &["valkey-server", "valkey-cli"])?;
            }
        }
        Ok("/usr/sbin".to_owned())
    }

    fn variable(self) -> Option<&'static str> {
        match self {
            Server::Postgres => Some("PGDATA=/var/lib/postgresql/data"),
            Server::Postgres18 => Some("PGDATA=/var/lib/postgresql/18/docker"),
            Server::MySql => Some("MYSQL_ROOT_PASSWORD=secret"),
            Server::MariaDb => Some("MARIADB_ROOT_PASSWORD=secret"),
            Server::Sqlite | Server::Redis | Server::Valkey => None,
        }
    }

    fn volume(self) -> &'static str {
        match self {
            Server::Postgres => "/var/lib/postgresql/data",
            Server::Postgres18 => "/var/lib/postgresql",
            Server::MySql | Server::MariaDb => "/var/lib/mysql",
            Server::Sqlite | Server::Redis | Server::Valkey => "/data",
        }
    }

    pub(crate) fn program(self) -> &'static str {
        match self {
            Server::Postgres | Server::Postgres18 => "postgres",
            Server::MySql => "mysqld",
            Server::MariaDb => "mariadbd",
            Server::Sqlite => "sqlite3",
            Server::Redis => "redis-server",
            Server::Valkey => "valkey-server",
        }
    }

    fn image(self) -> &'static str {
        match self {
            Server::Postgres => "postgres:15",
            Server::Postgres18 => "postgres:18",
            Server::MySql => "mysql:9",
            Server::MariaDb => "mariadb:10",
            Server::Sqlite => "sqlite:3",
            Server::Redis => "redis:7",
            Server::Valkey => "valkey:9",
        }
    }

    /// Returns a service that keeps its data in the volume `data`, and follows no recipe.
    pub(crate) fn service(self) -> Value {
        json!({
            "image": self.image(),
            "pull_policy": "never",
            "volumes": [format!("data:{}", self.volume())],
            // A server that is killed on a busy machine has not saved its data.
            "stop_grace_period": "1m",
            "deploy": { "update_config": quick_update() },
        })
    }

    /// Returns a script that sends the statement `$1`, and prints only the values of the answer.
    pub(crate) fn client(self) -> &'static str {
        match self {
            Server::Postgres | Server::Postgres18 => r#"psql -U postgres -qtA -c "$1""#,
            Server::MySql => r#"MYSQL_PWD=secret mysql -N shop -e "$1""#,
            Server::MariaDb => r#"MYSQL_PWD=secret mariadb -N shop -e "$1""#,
            Server::Sqlite => r#"test -f /tmp/open && sqlite3 /data/shop.db "$1""#,
            Server::Redis => "redis-cli -e $1",
            Server::Valkey => "valkey-cli -e $1",
        }
    }

    pub(crate) fn has_sql(self) -> bool {
        !matches!(self, Server::Redis | Server::Valkey)
    }
}

fn add_mariadb(files: &mut ImageFiles) -> Result<()> {
    files.add_program("mariadb-server", "mariadb")?;
    files.add_program("mariadb-server", "mariadb-dump")?;
    let server = files.add_program("mariadb-server", "mariadbd")?;
    let prefix = server.path().ancestors().nth(2).context("MariaDB's directory")?;
    files.add(Path::new("usr/share/mysql"), &prefix.join("share/mysql"))
}
