//! A real PostgreSQL under inserts keeps every acknowledged row, and never runs twice.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_it::{Cluster, Inserts, Run, Stack, import_stock_images, prune_everything, with_cluster};
use jaco_lab::{Program, until, until_true};
use serde_json::{Value, json};

/// The node on which docker compose creates the data.
const HOME: usize = 1;

const TIMEOUT: Duration = Duration::from_mins(2);
/// Has room for the image of PostgreSQL and its data, and stays below the mark of `disk_pressure`.
const DISK_BYTES: u64 = 600 << 20;

/// On SIGTERM the server goes on serving open sessions until it is killed. On SIGINT it ends them
/// and exits with 0, which `on-failure` must not take for the end of its work.
fn project(service: &str, stop_signal: &str) -> Value {
    let server = json!({
        "image": "postgres:15",
        "pull_policy": "never",
        "environment": { "POSTGRES_PASSWORD_FILE": "/run/secrets/password" },
        "secrets": ["password"],
        "volumes": ["data:/var/lib/postgresql/data"],
        "restart": "on-failure",
        "stop_signal": stop_signal,
        "stop_grace_period": "4s",
    });
    json!({
        "services": { service: server },
        "secrets": { "password": { "file": "password.txt" } },
        "volumes": { "data": { "name": "shopdata" } },
    })
}

#[test]
fn postgresql_loses_no_acknowledged_row() -> Result<()> {
    with_cluster("database", 2, 2, |c| {
        import_stock_images(c)?;
        let stack = Stack::new("shop", project("db", "SIGTERM"))?;
        fs::write(stack.dir().join("password.txt"), "secret")?;
        let hosts = c.lab().hosts().to_vec();
        let rows = Inserts::during(&hosts, |inserts| {
            taken_over_from_compose(c, &stack, inserts)?;
            c.node(0).redeploy(&stack, project("postgres", "SIGINT"))?;
            inserts.go_on("a rename")?;
            ended_commands_crash_nothing(c)?;
            inserts.go_on("ended commands")?;
            hosts[HOME].restart_engine()?;
            inserts.go_on("a restart of the engine")?;
            removed_and_joined_again(c)?;
            inserts.go_on("the host's return")
        })?;
        println!("{rows} rows acknowledged, 0 lost");
        Ok(())
    })
}

fn taken_over_from_compose(c: &Cluster, stack: &Stack, inserts: &Inserts) -> Result<()> {
    let compose = |args: &[&str]| {
        let mut command = c.node(HOME).host().command(Program::compose()?.path());
        Run::of(command.current_dir(stack.dir()).args(args))?.exits(0)
    };
    compose(&["up", "--detach"])?;
    inserts.go_on("docker compose up")?;
    let plan = c.node(0).ok(&["plan", &stack.path()])?;
    ensure!(plan["warnings"].to_string().contains("shop-db-1"), "{plan:#}");
    let error = c.node(0).fails(1, &["apply", &stack.path()])?;
    ensure!(error["code"] == "in_use" && error.to_string().contains("shop-db-1"), "{error:#}");
    compose(&["down"])?;
    c.node(0).apply(stack)?;
    inserts.go_on("the takeover")
}

/// The server is process 1, and would take an orphan that a signal has ended for a crashed backend.
fn ended_commands_crash_nothing(c: &Cluster) -> Result<()> {
    let home = c.node(HOME);
    let container = home.container("shop", "postgres")?.id;
    let docker = |args: &[&str]| Run::of(&mut home.host().docker(args))?.exits(0);
    let is_sleeping = || anyhow::Ok(docker(&["top", &container])?.stdout.contains("pg_sleep"));
    let recoveries = || {
        let logs = docker(&["logs", &container])?;
        anyhow::Ok((logs.stdout + &logs.stderr).matches("was terminated by signal").count())
    };
    let script = "psql -U postgres -c 'SELECT pg_sleep(60)' | cat; echo next step";
    // The client passes SIGTERM on. The node kills the command of a client that is gone.
    for signal in ["-TERM", "-KILL"] {
        let mut exec = home.command(&["exec", "shop/postgres", "sh", "-c", script]);
        let client = exec.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        let has_started = || {
            let processes = docker(&["top", &container])?.stdout;
            Ok((processes.matches("pg_sleep").count() > 1).then_some(()))
        };
        until("the command", TIMEOUT, has_started)?;
        Run::of(Command::new("kill").args([signal, &client.id().to_string()]))?.exits(0)?;
        let output = client.wait_with_output()?;
        until_true("its end", TIMEOUT, || Ok(!is_sleeping()?))?;
        ensure!(!String::from_utf8_lossy(&output.stdout).contains("next step"), "{signal}");
        ensure!(recoveries()? == 0, "{signal} has crashed the server");
    }
    Ok(())
}

fn removed_and_joined_again(c: &mut Cluster) -> Result<()> {
    c.node(0).ok(&["node", "remove", "--force", c.node(HOME).name()])?;
    c.node_mut(HOME).restart_after_removal()?;
    ensure!(c.node(0).containers("shop")?.is_empty(), "the server moved without its data");
    c.join(HOME, 0)?;
    c.node(0).ok(&["wait", "shop", "--for", "healthy", "--timeout", "120s"]).map(drop)
}

#[test]
fn postgresql_returns_after_a_full_disk_and_a_prune() -> Result<()> {
    with_cluster("full-disk", 3, 3, |c| {
        let home = c.node(HOME);
        let disk = home.host().small_engine_disk(DISK_BYTES)?;
        c.lab().import_postgres()?;
        let mut compose = project("db", "SIGINT");
        compose["services"]["db"]["restart"] = json!("always");
        compose["services"]["db"]["deploy"] = json!({ "placement": home.placement() });
        let stack = Stack::new("shop", compose)?;
        fs::write(stack.dir().join("password.txt"), "secret")?;
        c.node(0).apply(&stack)?;
        let rows = Inserts::during(c.lab().hosts(), |inserts| {
            inserts.go_on("the first start")?;
            let container = home.container("shop", "db")?.id;
            disk.fill()?;
            until_true("the crash", TIMEOUT, || {
                // A server that cannot create the next file of its log panics.
                inserts.attempt("SELECT pg_switch_wal()");
                let state = home.engine().inspect(&container)?["State"].take();
                Ok(state["Running"] == false)
            })?;
            until("a prune between two restarts", TIMEOUT, || {
                prune_everything(home.host())?;
                Ok(home.engine().inspect(&container).err().map(drop))
            })?;
            ensure!(home.engine().get("/volumes/shopdata").is_ok(), "the prune took the data");
            disk.free()?;
            inserts.go_on("a full disk and a prune")
        })?;
        println!("{rows} rows acknowledged, 0 lost");
        Ok(())
    })
}
