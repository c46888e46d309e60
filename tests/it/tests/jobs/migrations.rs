//! The example of `jobs.md` with real Alembic and PostgreSQL: the manual's commands, a migration
//! that fails, a rollback after one that succeeded, and one that outlives two daemons.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use jaco_it::{
    ALL, Cluster, Run, Runbook, import_python, import_stock_images, run_id, with_cluster,
};
use jaco_lab::until_true;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/notes");
/// The address of the example's server, as its source has it.
const ADDRESS: &str = "(\"\", 8000)";
const TIMEOUT: Duration = Duration::from_secs(90);

#[test]
fn alembic_decides_the_rollout_and_runs_once() -> Result<()> {
    with_cluster("migrations", 3, 3, |c| {
        import_stock_images(c)?;
        import_python(c, "notes-python:1")?;
        let project = Project::copy()?;
        the_first_apply_migrates(c, &project).context("the first apply")?;
        one_off_commands_work(c, &project).context("one-off commands")?;
        nightly_jobs_work(c, &project).context("nightly jobs")?;
        a_failure_stops_the_rollout(c, &project).context("a migration that fails")?;
        a_rollback_skips_the_old_migration(c, &project).context("a later failure")?;
        a_slow_migration_runs_once(c, &project).context("a migration that takes a minute")
    })
}

/// A copy of the example, which is the directory of the manual's commands.
struct Project {
    manual: Runbook,
}

impl Project {
    fn copy() -> Result<Project> {
        let manual = Runbook::new()?;
        let mut copy = Command::new("cp");
        Run::of(copy.args(["-r", &format!("{EXAMPLE}/.")]).arg(manual.dir()))?.exits(0)?;
        Ok(Project { manual })
    }

    /// Writes the migration that follows `number - 1`.
    fn write_migration(&self, number: u32, statements: &[&str]) -> Result<()> {
        let mut text = format!(
            "from alembic import op\nrevision = '{number}'\ndown_revision = '{}'\ndef upgrade():\n",
            number - 1
        );
        text.extend(statements.iter().map(|statement| format!("    op.execute({statement:?})\n")));
        Ok(fs::write(self.file(&format!("migrations/versions/{number}_test.py")), text)?)
    }

    /// Writes the example's application with another version, which listens on `address`.
    fn write_application(&self, version: u32, address: &str) -> Result<()> {
        let text = fs::read_to_string(format!("{EXAMPLE}/app/notes.py"))?
            .replace("VERSION = 1", &format!("VERSION = {version}"))
            .replace(ADDRESS, address);
        Ok(fs::write(self.file("notes.py"), text)?)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.manual.dir().join("app").join(name)
    }

    fn jaco(&self, c: &Cluster, args: &[&str]) -> Result<Run> {
        Run::of(c.node(0).command(args).current_dir(self.manual.dir()))
    }
}

fn the_first_apply_migrates(c: &mut Cluster, project: &Project) -> Result<()> {
    let output = project.manual.run(c, "reference/jobs.md#Migrations", &[0])?;
    let runs = c.node(1).runs("notes/migrate")?;
    ensure!(runs.len() == 1 && runs[0]["state"] == "succeeded", "{runs:#?}");
    ensure!(output.contains(run_id(&runs[0])?), "the run is not listed: {output}");
    serves(c, "version 1: 0 notes")
}

fn one_off_commands_work(c: &mut Cluster, project: &Project) -> Result<()> {
    let output = project.manual.run(c, "reference/jobs.md#One-off commands", &[1])?;
    for part in ["1 (head)", "INSERT 0 1", "hello"] {
        ensure!(output.contains(part), "no {part:?} in {output}");
    }
    serves(c, "version 1: 1 notes")
}

fn nightly_jobs_work(c: &mut Cluster, project: &Project) -> Result<()> {
    sql(c, "INSERT INTO notes VALUES ('old', '2000-01-01')")?;
    let output = project.manual.run(c, "reference/jobs.md#Nightly jobs", &[2])?;
    for part in ["Europe/Berlin", "notes/web/prune", "dumping contents of table"] {
        ensure!(output.contains(part), "no {part:?} in {output}");
    }
    let dump = project.jaco(c, &["run", "dump", "cat", "/dumps/notes.sql"])?.exits(0)?;
    ensure!(dump.stdout.contains("hello"), "the volume lacks the dump: {dump:?}");
    serves(c, "version 1: 1 notes").context("the old note was not pruned")
}

/// The failure comes later than a service without a port would count as ready.
fn a_failure_stops_the_rollout(c: &Cluster, project: &Project) -> Result<()> {
    let web = web_containers(c)?;
    project.write_migration(2, &["SELECT pg_sleep(8)", "ALTER TABLE nothing ADD title text"])?;
    project.write_application(2, ADDRESS)?;
    let apply = project.jaco(c, &["apply"])?.exits(4)?;
    for part in ["notes-migrate-0", "with code 1", "relation \"nothing\" does not exist"] {
        ensure!(apply.stderr.contains(part), "no {part:?} in {apply:?}");
    }
    let failed = c.node(1).run_until("notes/migrate", |run| run["state"] == "failed")?;
    ensure!(failed["exit_code"] == 1 && failed["attempts"] == 1, "{failed:#}");
    the_first_version_stays(c, &web, "1")?;
    c.node(2).run_log_until(&failed, "does not exist").map(drop)
}

/// The old migration would fail, because it does not know the schema's revision.
fn a_rollback_skips_the_old_migration(c: &Cluster, project: &Project) -> Result<()> {
    let (web, before) = (web_containers(c)?, c.node(0).runs("notes/migrate")?.len());
    project.write_migration(2, &["ALTER TABLE notes ADD title text"])?;
    project.write_application(2, "no_such_address")?;
    let apply = project.jaco(c, &["apply"])?.exits(4)?;
    for part in ["notes-web-0", "no_such_address", "does not undo job migrate"] {
        ensure!(apply.stderr.contains(part), "no {part:?} in {apply:?}");
    }
    the_first_version_stays(c, &web, "2")?;
    let runs = c.node(0).runs("notes/migrate")?;
    let is_the_new_one = runs.len() == before + 1 && runs[before]["state"] == "succeeded";
    ensure!(is_the_new_one, "{before} runs became {runs:#?}");
    Ok(())
}

fn the_first_version_stays(c: &Cluster, web: &[String], schema: &str) -> Result<()> {
    c.node(0).ok(&["wait", "notes"])?;
    let now = web_containers(c)?;
    ensure!(web.iter().all(|id| now.contains(id)), "the old web was replaced: {web:?}, {now:?}");
    let found = sql(c, "SELECT version_num FROM alembic_version")?;
    ensure!(found == schema, "the schema has revision {found}, not {schema}");
    serves(c, "version 1: 1 notes")
}

fn a_slow_migration_runs_once(c: &mut Cluster, project: &Project) -> Result<()> {
    // A sequence also counts the starts whose transaction is rolled back. The migration waits for a
    // row in `gate`, so that it outlasts the faults on a slow machine too.
    sql(c, "CREATE SEQUENCE starts; CREATE TABLE gate ()")?;
    let gate =
        "DO $$ BEGIN WHILE NOT EXISTS (TABLE gate) LOOP PERFORM pg_sleep(0.2); END LOOP; END $$";
    project.write_migration(3, &["SELECT nextval('starts')", "SELECT pg_sleep(60)", gate])?;
    project.write_application(3, ADDRESS)?;
    let before = c.node(0).runs("notes/migrate")?.len();
    project.jaco(c, &["apply", "--detach"])?.exits(0)?;
    let run = c.node(0).run_until("notes/migrate", |run| run["state"] == "running")?;
    until_true("the migration to begin", TIMEOUT, || {
        Ok(sql(c, "SELECT is_called FROM starts")? == "t")
    })?;

    let home = *c.nodes_running("notes", "migrate")?.first().context("no migration runs")?;
    change_the_leader(c)?;
    c.node_mut(home).daemon().kill_and_restart()?;
    c.healthy(&ALL)?;
    serves(c, "version 1: 1 notes").context("while the migration runs")?;

    sql(c, "INSERT INTO gate DEFAULT VALUES")?;
    c.node(1).ok(&["wait", &format!("job/{}", run_id(&run)?), "--timeout", "120s"])?;
    c.node(1).ok(&["wait", "notes"])?;
    let state = sql(c, "SELECT last_value, version_num FROM starts, alembic_version")?;
    ensure!(state == "1|3", "starts and revision of the schema: {state}");
    let runs = c.node(2).runs("notes/migrate")?;
    let is_one = runs.len() == before + 1 && runs[before]["attempts"] == 1;
    ensure!(is_one, "{before} runs became {runs:#?}");
    serves(c, "version 3: 1 notes")
}

fn change_the_leader(c: &mut Cluster) -> Result<()> {
    let old = c.leader(&ALL)?;
    c.node_mut(old).daemon().kill()?;
    c.leader(&Vec::from_iter(ALL.into_iter().filter(|node| *node != old)))?;
    c.node_mut(old).daemon().start_again()?;
    c.healthy(&ALL).map(drop)
}

/// Waits until the published port of every node gives this answer.
fn serves(c: &Cluster, answer: &str) -> Result<()> {
    for node in c.nodes() {
        let mut last = None;
        until_true(answer, TIMEOUT, || {
            let body = last.insert(node.get("http://127.0.0.1:8089/"));
            Ok(body.as_ref().is_ok_and(|body| body.trim() == answer))
        })
        .with_context(|| format!("{} answers {last:?}", node.name()))?;
    }
    Ok(())
}

fn web_containers(c: &Cluster) -> Result<Vec<String>> {
    let all = c.containers("notes")?.into_iter().map(|(_, container)| container);
    let web =
        all.filter(|container| container.replica == "notes-web-0" && container.state == "running");
    Ok(web.map(|container| container.id).collect())
}

/// Queries the database through its engine, which needs no daemon.
fn sql(c: &Cluster, query: &str) -> Result<String> {
    let node = c.node(*c.nodes_running("notes", "db")?.first().context("no database runs")?);
    let id = node.container("notes", "db")?.id;
    let mut psql = node.host().docker(["exec", &id, "psql", "-U", "postgres", "-Atc", query]);
    Ok(Run::of(&mut psql)?.exits(0)?.stdout.trim().to_owned())
}
