//! Runs the commands and queries of an upgrade in a container, and explains their failures.

use super::failure;
use jaco_agents::engine_fault;
use jaco_model::Fault;
use jaco_postgres::Major;
use jaco_postgres::upgrade::catalog::{self, Catalog};
use jaco_postgres::upgrade::commands::{self, Command};
use jaco_postgres::upgrade::dump::TEMPLATE;
use jaco_postgres::upgrade::login::Login;
use jaco_postgres::upgrade::survey::{self, RowCounts, Server, Survey};
use jaco_runtime::process::{Process, ProcessSpec};
use jaco_runtime::{Completed, Engine};
use serde::de::DeserializeOwned;

/// A running container, and the user of the commands in it.
#[derive(Clone)]
pub(super) struct Shell {
    engine: Engine,
    container: String,
    /// `None` for that of the container.
    user: Option<String>,
    /// The variables that lead a client to a server.
    login: Vec<String>,
}

impl Shell {
    pub(super) fn new(engine: &Engine, container: &str) -> Shell {
        let container = container.to_owned();
        Shell { engine: engine.clone(), container, user: None, login: Vec::new() }
    }

    pub(super) fn as_user(&self, user: &str) -> Shell {
        Shell { user: Some(user.to_owned()), ..self.clone() }
    }

    pub(super) fn with_login(&self, login: &Login) -> Shell {
        Shell { login: login.variables(), ..self.clone() }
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

    /// Returns the output of SQL that succeeds.
    pub(super) async fn execute(&self, database: &str, sql: &str) -> Result<Vec<u8>, Fault> {
        let completed = self.attempt(commands::query(database), sql.as_bytes()).await?;
        succeeded(&format!("a query in the database {database}"), completed)
    }

    /// Returns the JSON values that the SQL prints.
    async fn rows<T: DeserializeOwned>(&self, database: &str, sql: &str) -> Result<Vec<T>, Fault> {
        let output = self.execute(database, sql).await?;
        let values = serde_json::Deserializer::from_slice(&output).into_iter();
        let values: Result<Vec<T>, _> = values.collect();
        values.map_err(|error| {
            failure(format!("a query in the database {database} has an unexpected result: {error}"))
        })
    }

    async fn row<T: DeserializeOwned>(&self, database: &str, sql: &str) -> Result<T, Fault> {
        let row = self.rows(database, sql).await?.pop();
        row.ok_or_else(|| failure(format!("a query in the database {database} has no result")))
    }

    pub(super) async fn server(&self, major: Major) -> Result<Server, Fault> {
        self.row(TEMPLATE, &survey::server_query(major)).await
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
        self.row(TEMPLATE, survey::AVAILABLE_EXTENSIONS).await
    }

    pub(super) async fn preloaded_libraries(&self) -> Result<Vec<String>, Fault> {
        let setting: String = self.row(TEMPLATE, survey::PRELOADED_LIBRARIES).await?;
        Ok(commands::libraries_in(&setting))
    }

    pub(super) async fn catalog(&self, databases: &[String]) -> Result<Catalog, Fault> {
        let mut found = Catalog::default();
        for name in databases {
            found.add(self.rows(name, catalog::QUERY).await?);
        }
        Ok(found)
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
        let spec = self.spec(commands::query(TEMPLATE));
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
    let (rule, place) = rejected_rule(&completed.errors).unzip();
    let Some(line) = rule.or_else(|| lines().find(is_cause)).or_else(|| lines().next_back()) else {
        return failure(format!("{step} has failed with the exit code {}", completed.code));
    };
    let from_severity =
        ["ERROR:", "FATAL:", "PANIC:", "LOG:"].iter().find_map(|mark| line.split_once(mark));
    let cause = from_severity.map_or(line, |(_, cause)| cause.trim());
    let cause = cause.split_once(": \"").map_or(cause, |(before_value, _)| before_value);
    let cause = String::from_iter(cause.chars().filter(|letter| !letter.is_control()).take(300));
    let place = place.map(|place| format!(", in {place}")).unwrap_or_default();
    failure(format!("{step} has failed: {cause}{place}")).with_output(completed.errors.trim())
}

/// Returns a server's objection to one of its access rules, and the place of that rule. Its last error
/// only says that it could not load the file. A rule that needs TLS gets a mere warning of the same form.
fn rejected_rule(errors: &str) -> Option<(&str, &str)> {
    errors.lines().zip(errors.lines().skip(1)).find_map(|(line, next)| {
        let (_, place) = next.split_once("CONTEXT:")?;
        let is_objection = line.contains("LOG:") && !line.contains("cannot match");
        (is_objection && place.contains("of configuration file")).then_some((line, place.trim()))
    })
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

    #[test]
    fn the_message_names_the_access_rule_that_a_server_rejects() {
        let log = "[9] LOG:  hostssl record cannot match because SSL is disabled\n\
                   [9] CONTEXT:  line 6 of configuration file \"rules\"\n\
                   [9] LOG:  invalid value for clientcert: \"1\"\n\
                   [9] CONTEXT:  line 7 of configuration file \"rules\"\n\
                   [9] FATAL:  could not load rules\n";
        let cause = "invalid value for clientcert, in line 7 of configuration file \"rules\"";
        assert_eq!(message(log), format!("the load has failed: {cause}"));
    }
}
