//! Runs the commands and queries of an upgrade in a container, and explains their failures.

use super::failure;
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_postgres::Major;
use jaco_postgres::upgrade::commands::{self, Command};
use jaco_postgres::upgrade::survey::{self, RowCounts, Server, Survey};
use jaco_runtime::process::{Process, ProcessSpec};
use jaco_runtime::{Completed, Engine};
use serde::de::DeserializeOwned;

/// The one database that every server has and that accepts connections.
const FIRST_DATABASE: &str = "template1";

/// A running container, and the user of the commands in it.
#[derive(Clone)]
pub(super) struct Shell {
    pub(super) engine: Engine,
    pub(super) container: String,
    /// `None` for that of the container.
    pub(super) user: Option<String>,
    /// The variables that lead to a private server. Empty in the container of a service.
    pub(super) login: Vec<String>,
}

impl Shell {
    pub(super) fn new(engine: &Engine, container: &str) -> Shell {
        let container = container.to_owned();
        Shell { engine: engine.clone(), container, user: None, login: Vec::new() }
    }

    pub(super) fn as_user(&self, user: &str) -> Shell {
        Shell { user: Some(user.to_owned()), ..self.clone() }
    }

    fn spec(&self, command: Command) -> ProcessSpec {
        ProcessSpec {
            command,
            user: self.user.clone(),
            environment: self.login.clone(),
            working_dir: Some("/".to_owned()),
            ..ProcessSpec::default()
        }
    }

    pub(super) async fn attempt(&self, command: Command, input: &[u8]) -> Result<Completed, Fault> {
        let completed = self.engine.run_to_end(&self.container, self.spec(command), input).await;
        completed.map_err(engine_fault)
    }

    /// Returns the output of a command that succeeds. `step` names it in an error, as `initdb` does.
    pub(super) async fn run(&self, step: &str, command: Command) -> Result<Vec<u8>, Fault> {
        succeeded(step, self.attempt(command, &[]).await?)
    }

    /// Like [`Shell::run`], for a command that prints one line.
    pub(super) async fn line(&self, step: &str, command: Command) -> Result<String, Fault> {
        Ok(String::from_utf8_lossy(&self.run(step, command).await?).trim().to_owned())
    }

    /// Returns the JSON values that the SQL prints.
    async fn rows<T: DeserializeOwned>(&self, database: &str, sql: &str) -> Result<Vec<T>, Fault> {
        let step = format!("a query in the database {database}");
        let command = commands::query(database, !self.login.is_empty());
        let output = succeeded(&step, self.attempt(command, sql.as_bytes()).await?)?;
        let values = serde_json::Deserializer::from_slice(&output).into_iter();
        let values: Result<Vec<T>, _> = values.collect();
        values.map_err(|error| failure(format!("{step} has an unexpected result: {error}")))
    }

    async fn row<T: DeserializeOwned>(&self, database: &str, sql: &str) -> Result<T, Fault> {
        let row = self.rows(database, sql).await?.pop();
        row.ok_or_else(|| failure(format!("a query in the database {database} has no result")))
    }

    pub(super) async fn server(&self, major: Major) -> Result<Server, Fault> {
        self.row(FIRST_DATABASE, &survey::server_query(major)).await
    }

    pub(super) async fn survey(&self, major: Major) -> Result<Survey, Fault> {
        let mut found = Survey { server: self.server(major).await?, ..Survey::default() };
        for name in &found.server.databases {
            let database = self.row(name, &survey::database_query(major)).await?;
            found.databases.insert(name.clone(), database);
        }
        Ok(found)
    }

    pub(super) async fn available_extensions(&self) -> Result<Vec<String>, Fault> {
        self.row(FIRST_DATABASE, survey::AVAILABLE_EXTENSIONS).await
    }

    pub(super) async fn row_counts(&self, databases: &[String]) -> Result<RowCounts, Fault> {
        let mut counts = RowCounts::new();
        for name in databases {
            for (table, rows) in self.rows::<(String, u64)>(name, survey::COUNT_ROWS).await? {
                // Two tables have one name here if a schema's name has a dot.
                *counts.entry((name.clone(), table)).or_default() += rows;
            }
        }
        Ok(counts)
    }

    /// Starts a client that prints the size of all databases each second.
    pub(super) async fn watch_size(&self) -> Result<Process, Fault> {
        // `CREATE DATABASE` refuses a template that has a session.
        let spec = self.spec(commands::query("postgres", true));
        let client =
            self.engine.start_command(&self.container, spec).await.map_err(engine_fault)?;
        client.write(survey::WATCH_SIZE.as_bytes()).await;
        client.end_input().await;
        Ok(client)
    }
}

pub(super) fn succeeded(step: &str, completed: Completed) -> Result<Vec<u8>, Fault> {
    if completed.code == 0 { Ok(completed.output) } else { Err(failed_step(step, &completed)) }
}

/// Builds the error of a command. Events and alerts repeat its message, so that has only the line with
/// the cause, up to any value that it quotes. The other lines may show a row, and are in the detail that
/// only the deployment's own users get.
pub(super) fn failed_step(step: &str, completed: &Completed) -> Fault {
    let lines = || completed.errors.lines().map(str::trim).filter(|line| !line.is_empty());
    let is_cause = |line: &&str| {
        ["ERROR:", "FATAL:", "PANIC:", "error:", "unrecognized configuration"]
            .iter()
            .any(|mark| line.contains(mark))
    };
    let Some(line) = lines().find(is_cause).or_else(|| lines().next_back()) else {
        return failure(format!("{step} has failed with the exit code {}", completed.code));
    };
    let from_severity =
        ["ERROR:", "FATAL:", "PANIC:", "LOG:"].iter().find_map(|mark| line.split_once(mark));
    let cause = from_severity.map_or(line, |(_, cause)| cause.trim());
    let cause = cause.split_once(": \"").map_or(cause, |(before_value, _)| before_value);
    let cause = String::from_iter(cause.chars().filter(|letter| !letter.is_control()).take(300));
    failure(format!("{step} has failed: {cause}")).with_output(completed.errors.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(errors: &str) -> String {
        let completed = Completed { code: 3, output: Vec::new(), errors: errors.to_owned() };
        failed_step("the load", &completed).message
    }

    #[test]
    fn the_message_has_the_cause_and_no_value_of_a_row() {
        let missing = "psql:<stdin>:9: NOTICE:  x\npsql:<stdin>:61: ERROR:  function f(text) does not exist\n\
                       CONTEXT:  COPY t, line 1: \"secret\"\npg_dump: error: Broken pipe\n";
        assert_eq!(message(missing), "the load has failed: function f(text) does not exist");
        let invalid = "psql:<stdin>:7: ERROR:  invalid input syntax for type uuid: \"secret\"\n";
        assert_eq!(message(invalid), "the load has failed: invalid input syntax for type uuid");
        assert_eq!(message("cp: no room\n"), "the load has failed: cp: no room");
        assert_eq!(message(""), "the load has failed with the exit code 3");
    }
}
