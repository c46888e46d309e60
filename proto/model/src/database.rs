//! The one list of the databases that JACO knows by the name of their image.
//!
//! Several defaults are stricter for such a service, because a mistake there costs data. The state
//! machine decides by this list, so a new name needs a feature level.

use crate::ServiceName;
use crate::name::repository;
use crate::spec::{ContainerSpec, DeploymentSpec, MountKind, NetworkMode, PortSpec, Protocol};
use jaco_postgres::container::DATA_VARIABLE;
use jaco_postgres::first_start::HOME;
use std::path::Path;

/// A kind of database server. Forks that keep the files and the protocol are one kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Database {
    ClickHouse,
    CouchDb,
    /// Also OpenSearch.
    Elasticsearch,
    InfluxDb,
    MongoDb,
    /// Also MariaDB and Percona Server.
    MySql,
    Postgres,
    /// Also Valkey and KeyDB.
    Redis,
}

impl Database {
    /// Returns the database that an image reference runs, whatever its registry, owner and tag.
    pub fn of_image(reference: &str) -> Option<Database> {
        let repository = repository(reference);
        if jaco_postgres::container::is_image(repository) {
            return Some(Database::Postgres);
        }
        let name = repository.rsplit_once('/').map_or(repository, |(_, name)| name);
        match name {
            "clickhouse" | "clickhouse-server" => Some(Database::ClickHouse),
            "couchdb" => Some(Database::CouchDb),
            "elasticsearch" | "opensearch" => Some(Database::Elasticsearch),
            "influxdb" => Some(Database::InfluxDb),
            "mongo" | "mongodb" | "mongodb-community-server" => Some(Database::MongoDb),
            "mariadb" | "mysql" | "mysql-server" | "percona" | "percona-server" => {
                Some(Database::MySql)
            }
            // `jaco_postgres` lists only the images from whose tags it reads a version.
            "citus" | "paradedb" | "pgautoupgrade" | "pgvecto-rs" | "timescaledb-ha"
            | "vchord-postgres" => Some(Database::Postgres),
            "keydb" | "redis" | "redis-stack" | "redis-stack-server" | "valkey" => {
                Some(Database::Redis)
            }
            _ => None,
        }
    }

    /// Like [`Database::of_image`], but `None` for a container that only uses the tools of that image,
    /// such as a loop around `pg_dump`.
    pub fn of_server(container: &ContainerSpec) -> Option<Database> {
        let database = Database::of_image(&container.image)?;
        let words = container.entrypoint.iter().chain(&container.command).flatten();
        let line = Vec::from_iter(words.map(String::as_str)).join(" ");
        // The image passes leading options on to its server.
        let is_default = line.is_empty() || line.starts_with('-');
        let mut programs = line.split([';', '&', '|', '\n', '(']).filter_map(program_of);
        if is_default || programs.any(|program| database.may_be_started_by(program)) {
            return Some(database);
        }
        None
    }

    /// A script or a program of the user may start the server too.
    fn may_be_started_by(self, program: &str) -> bool {
        let servers: &[&str] = match self {
            Database::ClickHouse => &["clickhouse-server"],
            Database::CouchDb => &["couchdb"],
            Database::Elasticsearch => &["elasticsearch", "eswrapper", "opensearch"],
            Database::InfluxDb => &["influxd"],
            Database::MongoDb => &["mongod"],
            Database::MySql => &["mariadbd", "mariadbd-safe", "mysqld", "mysqld_safe"],
            Database::Postgres => &jaco_postgres::container::PROGRAMS,
            Database::Redis => &["keydb-server", "redis-server", "valkey-server"],
        };
        servers.contains(&program)
            || ["gosu", "su", "su-exec"].contains(&program)
            || program.contains('/')
            || program.ends_with(".sh")
    }

    /// Returns the TCP ports on which the server listens by default, inside its container.
    pub fn ports(self) -> &'static [u16] {
        match self {
            Database::ClickHouse => &[8123, 9000],
            Database::CouchDb => &[5984],
            Database::Elasticsearch => &[9200, 9300],
            Database::InfluxDb => &[8086],
            Database::MongoDb => &[27017],
            Database::MySql => &[3306, 33060],
            Database::Postgres => &[5432],
            Database::Redis => &[6379],
        }
    }

    /// Returns true if a container runs a database whose files are in its anonymous volumes, provided
    /// that it has any.
    ///
    /// The image of Redis declares a volume for all its users, of whom most run a cache. So Redis
    /// counts only if the compose file asks for persistence, by a volume or an append-only file.
    pub fn uses_anonymous_volumes(container: &ContainerSpec) -> bool {
        let Some(database) = Database::of_server(container) else { return false };
        let (anonymous, others): (Vec<_>, Vec<_>) =
            container.mounts.iter().partition(|mount| mount.kind == MountKind::Anonymous);
        let is_cache =
            database == Database::Redis && anonymous.is_empty() && !has_append_only_file(container);
        // MongoDB, for one, declares a second volume, which stays anonymous beside a named one.
        let is_elsewhere =
            others.iter().any(|mount| database.has_files_in(container, Path::new(&mount.target)));
        !is_cache && !is_elsewhere
    }

    /// Returns true if a mount at `target` is certain to have the server's files. A mount above the
    /// volume of an image is not, because that volume hides its part of the mount.
    fn has_files_in(self, container: &ContainerSpec, target: &Path) -> bool {
        if target.starts_with("/bitnami") {
            return true;
        }
        let directories: &[&str] = match self {
            Database::ClickHouse => &["/var/lib/clickhouse"],
            Database::CouchDb => &["/opt/couchdb/data"],
            Database::Elasticsearch => {
                &["/usr/share/elasticsearch/data", "/usr/share/opensearch/data"]
            }
            Database::InfluxDb => &["/var/lib/influxdb", "/var/lib/influxdb2"],
            Database::MongoDb => &["/data/db"],
            Database::MySql => &["/var/lib/mysql"],
            Database::Redis => &["/data"],
            // The default depends on the major version, and is in the image's only volume.
            Database::Postgres => {
                let chosen = container.environment.get(DATA_VARIABLE).map(Path::new);
                return chosen
                    .is_some_and(|data| data.starts_with(target) && !data.starts_with(HOME));
            }
        };
        directories.iter().any(|directory| Path::new(directory) == target)
    }
}

/// Returns the program of one command of a shell, without the directory of the system's own programs.
fn program_of(command: &str) -> Option<&str> {
    let precedes_program = |word: &&str| {
        ["bash", "do", "else", "env", "exec", "sh", "then"].contains(word)
            || word.starts_with('-')
            || word.contains('=')
    };
    let mut words = command.split_whitespace().map(|word| {
        let mut names = ["/bin/", "/usr/bin/"].iter().filter_map(|path| word.strip_prefix(path));
        names.next().unwrap_or(word)
    });
    words.find(|word| !precedes_program(word))
}

/// Returns true if the command turns on the append-only file (AOF) of Redis. The option may also be
/// part of a script for `sh -c`, with its value in quotes.
pub fn has_append_only_file(container: &ContainerSpec) -> bool {
    let command = container.command.as_deref().unwrap_or_default().join(" ");
    command.replace(['"', '\''], "").contains("--appendonly yes")
}

impl DeploymentSpec {
    /// Returns true if a port of `service` is published and leads to a known database: the service
    /// itself, or one that has joined its network namespace.
    pub fn publishes_database(&self, service: &ServiceName, port: &PortSpec) -> bool {
        let joined = NetworkMode::Service(service.clone());
        let mut listeners = self
            .services
            .values()
            .filter(|other| other.name == *service || other.container.network_mode == joined);
        port.published.is_some()
            && port.protocol == Protocol::Tcp
            && listeners.any(|other| is_database_port(&other.container, port.target))
    }
}

/// Each server has its own way to move its port, as in `--port=6380` or `PGPORT=5433`. So a number
/// counts if it stands in the command, or in a variable that is about a port.
fn is_database_port(container: &ContainerSpec, port: u16) -> bool {
    let Some(database) = Database::of_image(&container.image) else { return false };
    let arguments = container.entrypoint.iter().chain(&container.command).flatten();
    let variables = container.environment.iter().filter(|(name, value)| {
        [name, value].iter().any(|text| text.to_ascii_lowercase().contains("port"))
    });
    let texts = arguments.chain(variables.map(|(_, value)| value));
    let mut numbers = texts.flat_map(|text| text.split(|letter: char| !letter.is_ascii_digit()));
    database.ports().contains(&port) || numbers.any(|number| number.parse() == Ok(port))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::Mount;

    #[test]
    fn an_image_counts_by_the_last_part_of_its_repository() {
        for (image, database) in [
            ("postgres:16", Some(Database::Postgres)),
            ("ghcr.io/immich-app/postgres:14@sha256:bcf6", Some(Database::Postgres)),
            ("registry.example.com:5000/mariadb", Some(Database::MySql)),
            ("bitnami/mongodb:8.0", Some(Database::MongoDb)),
            ("valkey/valkey:8-alpine", Some(Database::Redis)),
            ("tensorchord/pgvecto-rs:pg14-v0.2.0", Some(Database::Postgres)),
            ("timescale/timescaledb-ha:pg17", Some(Database::Postgres)),
            ("mongo-express", None),
            ("postgres/shop:1", None),
            ("shop:postgres", None),
        ] {
            assert_eq!(Database::of_image(image), database, "{image}");
        }
    }

    #[test]
    fn a_container_is_a_server_unless_its_command_only_has_tools() {
        for (command, is_server) in [
            ("", true),
            ("-c fsync=off", true),
            ("postgres -c fsync=off", true),
            ("/bin/sh -ec chown 70 /key && TZ=UTC exec docker-entrypoint.sh postgres", true),
            ("bash /scripts/start", true),
            ("sleep infinity", false),
            ("/usr/bin/psql -h db -U postgres postgres", false),
            ("sh -c while sleep 60; do pg_dump postgres > /dumps/now.sql; done", false),
        ] {
            let words = Some(command.split_whitespace().map(str::to_owned).collect());
            let container =
                ContainerSpec { image: "postgres:17".into(), command: words, ..Default::default() };
            assert_eq!(Database::of_server(&container).is_some(), is_server, "{command}");
        }
    }

    #[test]
    fn anonymous_volumes_have_a_database_unless_it_is_a_cache_or_mounted_elsewhere() {
        // Each word is a named volume, an anonymous one, the variable or a part of the command.
        for (image, words, expected) in [
            ("postgres:15", "", true),
            ("postgres:17", "named=/var/lib/postgresql", true),
            ("postgres:18", "named=/var/lib/postgresql/data", true),
            ("postgres:17", "named=/pg PGDATA=/pg/data", false),
            ("postgres:17", "named=/backups PGDATA=/var/lib/postgresql/data/pg", true),
            ("mongo:8", "named=/data", true),
            ("mongo:8", "named=/data/db/", false),
            ("bitnami/postgresql", "named=/bitnami/postgresql", false),
            ("redis:8", "", false),
            ("valkey/valkey", "--appendonly no", false),
            ("valkey/valkey", "--appendonly 'yes'", true),
            ("redis:8", "anonymous=/data", true),
            ("nginx", "anonymous=/data", false),
        ] {
            let mut container = ContainerSpec { image: image.into(), ..ContainerSpec::default() };
            let named = MountKind::Volume { volume: "data".into(), no_copy: false, subpath: None };
            for word in words.split_whitespace() {
                let mount =
                    |kind, target: &str| Mount { kind, target: target.into(), read_only: false };
                match word.split_once('=') {
                    Some(("named", target)) => container.mounts.push(mount(named.clone(), target)),
                    Some(("anonymous", target)) => {
                        container.mounts.push(mount(MountKind::Anonymous, target));
                    }
                    Some((name, value)) => {
                        _ = container.environment.insert(name.into(), value.into())
                    }
                    None => container.command.get_or_insert_default().push(word.into()),
                }
            }
            assert_eq!(Database::uses_anonymous_volumes(&container), expected, "{image} {words}");
        }
    }
}
