//! Asks a server what it has, finds the obstacles to an upgrade, and compares the two servers after it.
//!
//! Each query prints JSON, so no name can be mistaken for a separator.

use super::Obstacle;
use crate::Major;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The facts about a whole server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// The role that `initdb` has created.
    pub superuser: String,
    pub locale: Locale,
    pub has_checksums: bool,
    pub is_archiving: bool,
    pub is_replica: bool,
    /// Bytes of all databases.
    pub size: u64,
    /// Without `template0`, which every server has and nobody changes.
    pub databases: Vec<String>,
    pub closed_databases: Vec<String>,
    pub roles: Vec<String>,
    pub tablespaces: Vec<String>,
    pub prepared_transactions: Vec<String>,
    pub permanent_slots: Vec<String>,
    pub subscriptions: Vec<String>,
    /// The application names of the servers that replicate this one.
    pub replicas: Vec<String>,
}

/// The choices of `initdb`, from the row of `template0`. A version lacks the columns of later ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locale {
    pub encoding_name: String,
    pub datcollate: String,
    pub datctype: String,
    pub datlocprovider: Option<String>,
    #[serde(alias = "daticulocale")]
    pub datlocale: Option<String>,
    pub daticurules: Option<String>,
}

/// The facts about one database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Database {
    pub extensions: Vec<String>,
    pub tables_with_oids: Vec<String>,
}

/// A server with each of its databases.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survey {
    pub server: Server,
    pub databases: BTreeMap<String, Database>,
}

/// The number of rows by database and table.
pub type RowCounts = BTreeMap<(String, String), u64>;

/// Prints the extensions that an image has, as an array.
pub const AVAILABLE_EXTENSIONS: &str =
    "SELECT coalesce(json_agg(name), '[]') FROM pg_available_extensions;";

/// Prints the libraries that the server has preloaded, wherever its settings came from.
pub const PRELOADED_LIBRARIES: &str =
    "SELECT to_json(current_setting('shared_preload_libraries'));";

/// Prints the bytes of all databases each second. `psql` ends it when the server stops.
pub const WATCH_SIZE: &str = "SELECT sum(pg_database_size(oid)) FROM pg_database \\watch 1";

/// Prints `["table", rows]` for each ordinary table. An extension fills its own tables, and its next
/// version may have other rows. Large objects are counted by their owner and rights.
pub const COUNT_ROWS: &str = r#"
SELECT format('SELECT json_build_array(%L, count(*)) FROM ONLY %I.%I',
              nspname || '.' || relname, nspname, relname)
FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
WHERE relkind = 'r' AND relpersistence <> 't' AND nspname NOT IN ('pg_catalog', 'information_schema')
  AND NOT EXISTS (SELECT FROM pg_depend
                  WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') \gexec
SELECT json_build_array(format('large objects of %s with the rights %s', pg_get_userbyid(lomowner), ARRAY(
    SELECT DISTINCT concat(rolname, '=', privilege_type) COLLATE "C"
    FROM aclexplode(coalesce(lomacl, acldefault('L', lomowner))) LEFT JOIN pg_roles r ON r.oid = grantee
    ORDER BY 1)), count(*))
FROM pg_largeobject_metadata GROUP BY lomowner, lomacl;"#;

/// Returns the query that prints a [`Server`].
pub fn server_query(major: Major) -> String {
    let list = |column: &str, rows: &str| {
        format!("(SELECT coalesce(json_agg({column} ORDER BY {column}), '[]') FROM {rows})")
    };
    let (permanent_slots, subscriptions) = if major >= Major::new(10) {
        ("pg_replication_slots WHERE NOT temporary", list("subname", "pg_subscription"))
    } else {
        ("pg_replication_slots", "'[]'::json".to_owned())
    };
    let template = "SELECT *, pg_encoding_to_char(encoding) AS encoding_name FROM pg_database \
                    WHERE datname = 'template0'";
    let replicas = "pg_stat_replication WHERE state <> 'backup' AND application_name !~ '^jaco'";
    let columns = [
        ("superuser", "(SELECT rolname FROM pg_roles WHERE oid = 10)".to_owned()),
        ("locale", format!("(SELECT row_to_json(template) FROM ({template}) template)")),
        ("has_checksums", "current_setting('data_checksums') = 'on'".to_owned()),
        ("is_archiving", "current_setting('archive_mode') <> 'off'".to_owned()),
        ("is_replica", "pg_is_in_recovery()".to_owned()),
        ("size", "(SELECT sum(pg_database_size(oid)) FROM pg_database)".to_owned()),
        ("databases", list("datname", "pg_database WHERE datname <> 'template0' AND datallowconn")),
        (
            "closed_databases",
            list("datname", "pg_database WHERE datname <> 'template0' AND NOT datallowconn"),
        ),
        ("roles", list("rolname", "pg_roles WHERE rolname !~ '^pg_'")),
        ("tablespaces", list("spcname", "pg_tablespace WHERE spcname !~ '^pg_'")),
        ("prepared_transactions", list("gid", "pg_prepared_xacts")),
        ("permanent_slots", list("slot_name", permanent_slots)),
        ("subscriptions", subscriptions),
        ("replicas", list("application_name", replicas)),
    ];
    let pairs = Vec::from_iter(columns.iter().map(|(name, value)| format!("'{name}', {value}")));
    format!("SELECT json_build_object({});", pairs.join(", "))
}

/// Returns the query that prints a [`Database`].
pub fn database_query(major: Major) -> String {
    let has_oids = if major >= Major::new(12) { "false" } else { "relhasoids" };
    format!(
        "SELECT json_build_object(
           'extensions', (SELECT coalesce(json_agg(extname), '[]') FROM pg_extension),
           'tables_with_oids', (SELECT coalesce(json_agg(relname), '[]') FROM pg_class
                                WHERE {has_oids} AND relnamespace <> 'pg_catalog'::regnamespace));"
    )
}

impl Survey {
    /// Fails with the first thing that a dump would lose, or that a load cannot take.
    pub fn check(&self, new: Major) -> Result<(), Obstacle> {
        self.server.check()?;
        for (name, database) in &self.databases {
            if database.extensions.iter().any(|extension| extension == "timescaledb") {
                return Err(Obstacle {
                    finding: format!("the database {name} has TimescaleDB"),
                    remedy: "its data needs the steps of its own manual; upgrade it by hand",
                });
            }
            if new >= Major::new(12) {
                refuse_any(
                    &format!("the database {name} has tables WITH OIDS"),
                    &database.tables_with_oids,
                    "run `ALTER TABLE … SET WITHOUT OIDS` for each",
                )?;
            }
        }
        Ok(())
    }

    /// Fails if a database has an extension that is not `available` in the new image.
    pub fn check_extensions(&self, available: &[String]) -> Result<(), Obstacle> {
        let mut missing = BTreeMap::<&str, Vec<&str>>::new();
        for (name, database) in &self.databases {
            for extension in database.extensions.iter().filter(|used| !available.contains(used)) {
                missing.entry(extension).or_default().push(name);
            }
        }
        let describe = |(extension, databases): (&str, Vec<&str>)| {
            format!("{extension} (in {})", databases.join(", "))
        };
        refuse_any(
            "the new image lacks extensions that its databases have",
            &Vec::from_iter(missing.into_iter().map(describe)),
            "use an image that has them, or run `DROP EXTENSION` in each of those databases",
        )
    }
}

impl Server {
    fn check(&self) -> Result<(), Obstacle> {
        if self.is_replica {
            return Err(Obstacle {
                finding: "it is a replica of another server".to_owned(),
                remedy: "upgrade the primary, and fill this one anew from it",
            });
        }
        refuse_any(
            "it has replicas, which could not follow it",
            &self.replicas,
            "stop them, and fill them anew after the upgrade",
        )?;
        refuse_any(
            "it has databases that allow no connections, which a dump omits",
            &self.closed_databases,
            "run `ALTER DATABASE … ALLOW_CONNECTIONS true` for each, or drop it",
        )?;
        refuse_any(
            "it has tablespaces, which are outside the new volume copy",
            &self.tablespaces,
            "move their tables to pg_default, and drop them",
        )?;
        refuse_any(
            "it has prepared transactions, which a dump omits",
            &self.prepared_transactions,
            "run `COMMIT PREPARED` or `ROLLBACK PREPARED` for each",
        )?;
        refuse_any(
            "it has replication slots, which a dump omits",
            &self.permanent_slots,
            "drop them with pg_drop_replication_slot, and create them again after the upgrade",
        )?;
        refuse_any(
            "it has subscriptions, which would lose their positions",
            &self.subscriptions,
            "drop them, and create them again after the upgrade",
        )
    }

    /// Describes the first database or role that only one of the two servers has.
    pub fn difference_to(&self, new: &Server) -> Option<String> {
        let lists =
            [("database", &self.databases, &new.databases), ("role", &self.roles, &new.roles)];
        for (noun, old, new) in lists {
            let (old, new) = (BTreeSet::from_iter(old), BTreeSet::from_iter(new));
            if let Some(name) = old.symmetric_difference(&new).next() {
                return Some(format!("only one of the two servers has the {noun} {name}"));
            }
        }
        None
    }
}

/// Describes the first table whose rows the new server does not have in the same number.
pub fn difference_of_rows(old: &RowCounts, new: &RowCounts) -> Option<String> {
    let (key, rows) = old.iter().find(|(key, rows)| new.get(*key) != Some(rows))?;
    let (database, table) = key;
    let loaded = new.get(key).map_or("no such table".to_owned(), ToString::to_string);
    Some(format!("{table} in {database} has {rows} rows, but the new server has {loaded}"))
}

fn refuse_any(finding: &str, names: &[String], remedy: &'static str) -> Result<(), Obstacle> {
    const NAMES_MAX: usize = 5;
    if names.is_empty() {
        return Ok(());
    }
    let more = if names.len() > NAMES_MAX { ", …" } else { "" };
    let shown = names[..names.len().min(NAMES_MAX)].join(", ");
    Err(Obstacle { finding: format!("{finding}: {shown}{more}"), remedy })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(text: &str) -> Vec<String> {
        text.split(' ').map(str::to_owned).collect()
    }

    fn with_database(database: Database) -> Survey {
        Survey { databases: [("shop".to_owned(), database)].into(), ..Survey::default() }
    }

    #[test]
    fn each_thing_that_a_dump_loses_is_named() {
        let plain = Server::default;
        for server in [
            Server { replicas: names("culprit"), ..plain() },
            Server { closed_databases: names("culprit"), ..plain() },
            Server { tablespaces: names("culprit"), ..plain() },
            Server { prepared_transactions: names("culprit"), ..plain() },
            Server { permanent_slots: names("culprit"), ..plain() },
            Server { subscriptions: names("culprit"), ..plain() },
        ] {
            assert!(server.check().unwrap_err().finding.ends_with(": culprit"), "{server:?}");
        }
        assert!(Server { is_replica: true, ..plain() }.check().is_err());
        assert_eq!(Server { is_archiving: true, ..plain() }.check(), Ok(()));
    }

    #[test]
    fn oids_are_an_obstacle_from_12_on_and_timescaledb_always() {
        let oids = with_database(Database { tables_with_oids: names("t"), ..Database::default() });
        assert!(oids.check(Major::new(11)).is_ok() && oids.check(Major::new(12)).is_err());
        let extensions = names("plpgsql timescaledb");
        let timescale = with_database(Database { extensions, ..Database::default() });
        assert!(timescale.check(Major::new(11)).is_err());
    }

    #[test]
    fn a_missing_extension_is_named_with_each_database_that_has_it() {
        let database = Database { extensions: names("postgis geocoder"), ..Database::default() };
        let mut survey = with_database(database.clone());
        survey.databases.insert("template_postgis".to_owned(), database);
        let missing = survey.check_extensions(&names("postgis")).unwrap_err();
        assert!(missing.finding.ends_with(": geocoder (in shop, template_postgis)"));
    }

    #[test]
    fn a_load_must_have_all_databases_roles_and_rows() {
        let server = |databases, roles| Server {
            databases: names(databases),
            roles: names(roles),
            ..Server::default()
        };
        let old = server("shop", "app");
        assert_eq!(old.difference_to(&server("shop", "app")), None);
        assert!(old.difference_to(&server("template1", "app")).unwrap().ends_with("database shop"));
        assert!(old.difference_to(&server("shop", "admin app")).unwrap().ends_with("role admin"));

        let rows = |count| RowCounts::from([(("shop".to_owned(), "public.t".to_owned()), count)]);
        assert_eq!(difference_of_rows(&rows(1_000), &rows(1_000)), None);
        assert!(difference_of_rows(&rows(1_000), &rows(459)).unwrap().ends_with("has 459"));
        assert!(difference_of_rows(&rows(0), &RowCounts::new()).is_some());
    }
}
