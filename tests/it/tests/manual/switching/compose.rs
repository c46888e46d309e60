//! `from-compose.md`: a project behind a real Traefik moves onto three nodes and back.

use std::fs;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, Runbook, with_cluster};
use jaco_lab::{Pebble, PebbleOptions, Program};
use serde_json::json;

use super::customer::Customer;
use super::{ALL, PASSWORD, form_cluster, mentions, prepare_hosts, runs_on, write_file};

const PAGE: &str = "guide/from-compose.md";
const DOMAIN: &str = "shop.example.com";

/// The only file that Traefik needs to run.
const LOADER: &str = "lib64/ld-linux-x86-64.so.2";

#[test]
#[ignore = "needs micromamba"]
fn a_compose_project_moves_onto_three_nodes_and_back() -> Result<()> {
    let traefik = Program::traefik()?;
    with_cluster("from-compose", 3, 0, |c| {
        let pebble = Pebble::start(c.node(2).host(), &PebbleOptions::default())?;
        pebble.names().resolve(DOMAIN, &[c.node(0).host().address()])?;
        import_traefik(c, &pebble)?;
        let manual = prepare_hosts(c)?;
        start_compose(c, &manual, &traefik)?;
        let customer = customer(c, &pebble)?;
        customer.during(|| {
            customer.measure("preparing", || prepare(c, &manual, &pebble))?;
            customer.measure("from Compose", || {
                manual.run(c, "guide/from-compose.md#Move", &[0]).map(drop)
            })?;
            runs_on(c, "web", &ALL)?;
            ["db", "media"].iter().try_for_each(|service| runs_on(c, service, &[0]))?;
            runs_on(c, "traefik", &[])?;
            customer.measure("back to Compose", || {
                manual.run(c, "guide/from-compose.md#Go back", &[0]).map(drop)
            })?;
            let left = c.containers("shop")?;
            ensure!(left.is_empty(), "containers are left: {left:?}");
            Ok(())
        })
    })
}

/// Imports the image of a Traefik that orders its certificates from Pebble, and calls no other
/// server. The program itself has 250 MB, so Compose mounts it.
fn import_traefik(c: &Cluster, pebble: &Pebble) -> Result<()> {
    let files = [
        (LOADER.to_owned(), fs::read(format!("/{LOADER}"))?),
        ("pebble.crt".to_owned(), fs::read(pebble.server_root())?),
    ];
    let ca = format!("--certificatesresolvers.le.acme.caserver={}", pebble.directory());
    let config = json!({
        "Entrypoint": ["/traefik", "--global.checknewversion=false", ca],
        "Env": ["LEGO_CA_CERTIFICATES=/pebble.crt"],
    });
    c.lab().import_image_everywhere(&files, &config, "traefik:v3")
}

/// Starts the project on a host without a daemon, so that Traefik gets ports 80 and 443.
fn start_compose(c: &mut Cluster, manual: &Runbook, traefik: &Program) -> Result<()> {
    ALL.iter().try_for_each(|node| c.node_mut(*node).daemon().stop_for_good())?;
    write_file(c, "compose.yaml", &Runbook::file(PAGE, "compose.yaml")?)?;
    write_file(c, "db_password.txt", PASSWORD)?;
    let socket = c.node(0).host().docker_socket();
    write_file(c, ".env", &format!("DOCKER_SOCKET={}\n", socket.display()))?;
    let volumes = [format!("{}:/traefik:ro", traefik.path().display())];
    let mount = json!({ "services": { "traefik": { "volumes": volumes } } });
    write_file(c, "compose.override.yaml", &mount.to_string())?;
    manual.shell(c, 0, "docker compose up -d --pull never")?.exits(0).map(drop)
}

fn customer(c: &Cluster, pebble: &Pebble) -> Result<Customer> {
    let host = c.node(1).host();
    let root = host.data_dir().join("issuer.crt");
    fs::write(&root, pebble.issuing_root()?)?;
    let address = format!("{DOMAIN}:443:{}", c.node(0).host().address());
    let flags = vec!["--resolve".into(), address, "--cacert".into(), root.display().to_string()];
    let urls = ["orders", "media"].map(|path| format!("https://{DOMAIN}/{path}"));
    Ok(Customer::new(host, flags, urls.into()))
}

fn prepare(c: &mut Cluster, manual: &Runbook, pebble: &Pebble) -> Result<()> {
    for node in ALL {
        let daemon = c.node_mut(node).daemon();
        pebble.env().iter().for_each(|(name, value)| daemon.set_env(name, value));
        daemon.start_again()?;
    }
    form_cluster(c)?;
    write_file(c, "jaco.yaml", &Runbook::file(PAGE, "jaco.yaml")?)?;
    let plan = manual.run(c, "guide/from-compose.md#Prepare", &[0])?;
    mentions(&plan, &["shop.example.com/media", "writes to volume shop_data", "media stays on"])
}
