//! The one list of the databases that JACO knows by the name of their image.
//!
//! Several defaults are stricter for such a service, because a mistake there costs data. The state
//! machine decides by this list, so a new name needs a feature level.

use crate::name::repository;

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
            "keydb" | "redis" | "redis-stack" | "redis-stack-server" | "valkey" => {
                Some(Database::Redis)
            }
            _ => None,
        }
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
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_counts_by_the_last_part_of_its_repository() {
        for (image, database) in [
            ("postgres:16", Some(Database::Postgres)),
            ("ghcr.io/immich-app/postgres:14@sha256:bcf6", Some(Database::Postgres)),
            ("registry.example.com:5000/mariadb", Some(Database::MySql)),
            ("bitnami/mongodb:8.0", Some(Database::MongoDb)),
            ("valkey/valkey:8-alpine", Some(Database::Redis)),
            ("mongo-express", None),
            ("postgres/shop:1", None),
            ("shop:postgres", None),
        ] {
            assert_eq!(Database::of_image(image), database, "{image}");
        }
    }
}
