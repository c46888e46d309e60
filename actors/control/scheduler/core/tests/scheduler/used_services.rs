//! The services that a service uses and its peers, for the environments of common images.

use crate::world::specs;
use jaco_model::ServiceName;
use jaco_model::spec::DeploymentSpec;
use std::collections::BTreeSet;

/// Builds `shop` from services in the notation of [`specs::add`].
fn shop(services: &[&str]) -> DeploymentSpec {
    let mut spec = specs::deployment("shop");
    services.iter().for_each(|words| specs::add(&mut spec, words));
    spec
}

/// Gives a service variables, which are separated by ` | `.
fn set(spec: &mut DeploymentSpec, service: &str, variables: &str) {
    let container = &mut spec.services.get_mut(&ServiceName::new(service)).unwrap().container;
    for variable in variables.split(" | ") {
        let (name, value) = variable.split_once('=').unwrap();
        container.environment.insert(name.to_owned(), value.to_owned());
    }
}

fn joined(names: &BTreeSet<ServiceName>) -> String {
    Vec::from_iter(names.iter().map(ServiceName::as_str)).join(" ")
}

fn used_by(spec: &DeploymentSpec, service: &str) -> String {
    joined(spec.services_used_by(&ServiceName::new(service)))
}

fn peers_of(spec: &DeploymentSpec, service: &str) -> String {
    joined(spec.peers_of(&ServiceName::new(service)))
}

/// Returns the services that one with these variables uses, among many that could be meant.
fn named_by(variables: &str) -> String {
    let others = ["app", "db", "es", "kafka", "postgres", "redis", "user", "web", "worker"];
    let mut spec = shop(&others);
    specs::add(&mut spec, "client");
    let mut db = jaco_fixtures::service("db", &["_default"]);
    db.container.networks[0].aliases = vec!["Primary".to_owned(), "sql.example.com".to_owned()];
    spec.services.insert(db.name.clone(), db);
    set(&mut spec, "client", variables);
    used_by(&spec, "client")
}

#[test]
fn common_images_use_the_hosts_in_their_variables() {
    for (variables, used) in [
        ("WORDPRESS_DB_HOST=db | WORDPRESS_DB_USER=user | WORDPRESS_DB_NAME=app", "db"),
        ("WORDPRESS_DB_HOST=db:3306", "db"),
        // Django, and the PgBouncers of edoburu and Bitnami.
        ("DATABASE_URL=postgres://app:pw@db/app | ALLOWED_HOSTS=web,localhost", "db"),
        ("CELERY_BROKER_URL=redis://redis:6379/0 | DJANGO_SETTINGS_MODULE=worker.base", "redis"),
        ("DB_HOST=db | DB_USER=postgres | DB_NAME=app | SERVER_RESET_QUERY=DISCARD ALL", "db"),
        ("DATABASE_URLS=postgres://app:1@db/app,postgres://app:2@es:5432/web", "db es"),
        ("POSTGRESQL_HOST=db | POSTGRESQL_USERNAME=postgres | PGBOUNCER_DATABASE=app", "db"),
        ("PGBOUNCER_DSN_0=app=host=db port=5432 dbname=app user=postgres", "db"),
        // Nextcloud, Gitea, Mastodon and Rails.
        ("MYSQL_HOST=db | REDIS_HOST=redis | NEXTCLOUD_TRUSTED_DOMAINS=web", "db redis"),
        ("GITEA__database__DB_TYPE=postgres | GITEA__database__HOST=db:5432", "db"),
        ("DB_HOST=db | DB_USER=postgres | REDIS_HOST=redis | ES_HOST=es", "db es redis"),
        ("PGHOST=db | REDIS_URL=redis://:p;w@redis/1 | RAILS_ENV=app", "db redis"),
        // Spring, .NET, Go and Kafka's clients.
        ("SPRING_DATASOURCE_URL=jdbc:postgresql://db:5432/app?user=app&password=web", "db"),
        ("SPRING_DATASOURCE_URL=jdbc:sqlserver://db;databaseName=app", "db"),
        ("SPRING_DATASOURCE_URL=jdbc:oracle:thin:@db:1521/app", "db"),
        ("JAVA_OPTS=-Xmx1g -Dredis.host=redis -Dapp.role=worker", "redis"),
        ("DATABASE_URL=Server=db;Database=app;User Id=postgres", "db"),
        ("ConnectionStrings__Default=Data Source=tcp:db,1433;Initial Catalog=app", "db"),
        ("DSN=app:1234@tcp(db:3306)/app", "db"),
        ("KAFKA_BOOTSTRAP_SERVERS=kafka:9092,es:9092 | KAFKA_GROUP_ID=worker", "es kafka"),
        ("MONGO=mongodb://app:pw@db:27017,es/app?replicaSet=web", "db es"),
        ("ELASTICSEARCH_HOSTS=[\"http://es:9200\"] | DB_HOST_NAME=db", "db es"),
        ("QUEUES=http://web,redis://es", "es web"),
    ] {
        assert_eq!(named_by(variables), used, "{variables}");
    }
}

#[test]
fn a_word_that_is_no_host_names_no_service() {
    for variables in [
        "POSTGRES_DB=app | ROLE=worker | SERVER_ROLE=worker | SERVER_NAME=web | NODE_ENV=app",
        "VIRTUAL_HOST=web | LETSENCRYPT_HOST=web | RABBITMQ_DEFAULT_VHOST=app",
        "TRUSTED_PROXIES=web | CSRF_TRUSTED_ORIGINS=http://web:8000 | NO_PROXY=db:5432,web",
        "BASIC_AUTH=user:1234 | BASE_IMAGE=redis:7 | BROKER_USER=app | ADMIN_EMAIL=root@web",
        "SITE_URL=https://app.example.com/web | STATIC_URL=web/ | DB_HOST=db.blog",
        "DATABASE_URL=postgres://app:1234@example.com/app | SELF_URL=http://client",
    ] {
        assert_eq!(named_by(variables), "", "{variables}");
    }
}

#[test]
fn each_name_of_the_dns_stands_for_its_service() {
    for host in [
        "DB",
        "primary",
        "sql.example.com",
        "db.shop",
        "db.jaco.internal",
        "primary.shop.jaco.internal.",
        "tasks.db",
        "shop-db-0",
        "shop-db-0.db.shop.jaco.internal",
    ] {
        assert_eq!(named_by(&format!("DB_HOST={host}")), "db", "{host}");
    }
}

#[test]
fn a_service_uses_what_it_requires_and_what_those_use() {
    let mut spec = shop(&[
        "web after=app after=mail:optional",
        "app joins=vpn env=DB_HOST:pool env=SITE_URL:http://web",
        "pool env=DB_HOST:db",
        "db image=postgres",
        "mail",
        "vpn",
    ]);
    assert_eq!(used_by(&spec, "web"), "app db pool vpn");
    assert_eq!(used_by(&spec, "pool"), "db");
    assert_eq!(used_by(&spec, "unknown"), "");
    set(&mut spec, "pool", "SMTP_SERVER=mail");
    assert_eq!(used_by(&spec, "pool"), "db mail", "a change discards the index");
}

#[test]
fn a_database_uses_only_its_primary_which_is_no_peer() {
    let mut spec = shop(&["db image=postgres:17", "copy image=postgres:17", "cache image=redis"]);
    set(&mut spec, "copy", "POSTGRESQL_MASTER_HOST=db | REDIS_URL=redis://cache");
    assert_eq!(used_by(&spec, "copy"), "db");
    assert_eq!(peers_of(&spec, "copy"), "");
}

#[test]
fn the_members_of_a_cluster_are_peers() {
    let members = || shop(&["n1 image=broker:1", "n2 image=broker:2", "n3 image=broker:1", "app"]);
    for (service, variables, peers) in [
        ("n1", "KAFKA_CONTROLLER_QUORUM_VOTERS=1@n1:9093,2@n2:9093,3@n3:9093", "n2 n3"),
        ("n3", "discovery.seed_hosts=n1,n2", "n2"),
        ("n2", "ETCD_INITIAL_CLUSTER=n1=http://n1:2380,n2=http://n2:2380", "n2"),
        ("app", "KAFKA_BROKERS=n1:9092,n3:9092,app:9092", "n3"),
        ("app", "CACHE_HOST=n1 | QUEUE_HOST=n2", ""),
        ("app", "DATABASE_URLS=postgres://n1/shop,postgres://n2/blog", ""),
    ] {
        let mut spec = members();
        set(&mut spec, service, variables);
        assert_eq!(peers_of(&spec, "n1"), peers, "{variables}");
    }
    let mut spec = members();
    for (service, command) in [("n1", "start --join=n2,n3"), ("n2", "start --join n1")] {
        let container = &mut spec.services.get_mut(&ServiceName::new(service)).unwrap().container;
        container.command = Some(command.split(' ').map(str::to_owned).collect());
    }
    assert_eq!([peers_of(&spec, "n1"), peers_of(&spec, "n2")], ["n2", "n1"]);
    assert_eq!(used_by(&spec, "n1"), "");
}
