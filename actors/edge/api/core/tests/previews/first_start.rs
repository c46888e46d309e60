//! An apply that changes a variable which a database's image reads only at its first start.

use crate::world::World;
use jaco_api_core::Options;

const POSTGRES: &str = "image: 'postgres:15', volumes: ['data:/var/lib/postgresql/data']";
const MARIADB: &str = "image: 'mariadb:11', volumes: ['data:/var/lib/mysql']";

fn db(keys: &str, variables: &str) -> String {
    format!("db: {{{keys}, environment: {{{variables}}}}}")
}

/// Returns the notices of an apply of `after`, while `before` runs.
fn notices(before: &str, after: &str) -> Vec<String> {
    let world = World::running(before);
    let decision = world.decide(&world.compile(after), Options::default());
    let notices = decision.warnings.iter().filter(|warning| warning.is_notice());
    notices.map(|notice| notice.message.clone()).collect()
}

#[test]
fn a_new_password_draws_a_notice_without_a_value_that_stops_no_follow() {
    let world = World::running(&db(POSTGRES, "POSTGRES_PASSWORD: swordfish"));
    let spec = world.compile(&db(POSTGRES, "POSTGRES_PASSWORD: marlin"));
    let decision = world.decide(&spec, Options { is_unattended: true, ..Options::default() });
    let notice = decision.warnings.iter().find(|warning| warning.is_notice()).unwrap();
    assert_eq!(
        notice.message,
        "db has data, and its image reads POSTGRES_PASSWORD only at the first start; make the same \
         change in the database, as with `\\password` in psql"
    );
    let whole = format!("{notice:?}");
    assert!(!whole.contains("swordfish") && !whole.contains("marlin"), "{whole}");
    assert_eq!(decision.data_changes().count(), 0);
    decision.objections.check().unwrap();
}

#[test]
fn each_database_is_known_by_its_image_or_by_the_place_of_its_data() {
    for (keys, variable, end) in [
        ("image: 'postgres:15'", "POSTGRES_DB", "in the database"),
        ("image: own, volumes: ['data:/var/lib/postgresql']", "POSTGRES_PASSWORD", "psql"),
        ("image: pgvector/pgvector, volumes: ['data:/pg']", "POSTGRES_USER", "in the database"),
        (MARIADB, "MARIADB_ROOT_PASSWORD", "IDENTIFIED BY …`"),
        (MARIADB, "MYSQL_DATABASE", "in the database"),
        ("image: mysql, volumes: ['/srv/db:/var/lib/mysql']", "MYSQL_PASSWORD", "BY …`"),
        ("image: mongo, volumes: ['data:/data/db']", "MONGO_INITDB_ROOT_PASSWORD", "mongosh"),
    ] {
        let after = db(keys, &format!("{variable}: two"));
        for before in [format!("{variable}: one"), String::new()] {
            let found = notices(&db(keys, &before), &after);
            let [notice] = &found[..] else { panic!("{after}: {found:?}") };
            assert!(notice.contains(variable) && notice.ends_with(end), "{notice}");
        }
    }
}

#[test]
fn a_change_that_takes_effect_or_changes_nothing_draws_none() {
    let (one, two) = ("POSTGRES_PASSWORD: one", "POSTGRES_PASSWORD: two");
    let application = "image: nextcloud, volumes: ['data:/var/www/html']";
    let in_memory = "image: postgres, tmpfs: [/var/lib/postgresql/data]";
    for (before, after) in [
        (db(POSTGRES, one), db(POSTGRES, &format!("{one}, TZ: UTC"))),
        (db(POSTGRES, one), db(POSTGRES, "")),
        (db(POSTGRES, one), db(&POSTGRES.replace("data:", "other:"), two)),
        (db("image: 'postgres:15'", one), db(POSTGRES, two)),
        ("web: {image: app}".to_owned(), db(POSTGRES, two)),
        (db(application, one), db(application, two)),
        (db(in_memory, one), db(in_memory, two)),
        (db(MARIADB, "MYSQL_PASSWORD: one"), db(MARIADB, "MARIADB_PASSWORD: one")),
        (db(MARIADB, ""), db(MARIADB, "MARIADB_AUTO_UPGRADE: '1'")),
    ] {
        assert_eq!(notices(&before, &after), [""; 0], "{before} to {after}");
    }
}
