//! [`Load`]: takes the roles and the databases of one server to an empty one, in the trial and after the stop.

use super::shell::{Shell, failed_step};
use jaco_model::Fault;
use jaco_postgres::upgrade::commands::Command;
use jaco_postgres::upgrade::dump::{self, Contents, DEFAULT_DATABASE, TEMPLATE};
use jaco_postgres::upgrade::survey::Server;

/// The clients of the two servers. Both are in containers of the new image.
pub(super) struct Load<'a> {
    pub(super) source: &'a Shell,
    pub(super) target: &'a Shell,
    /// The facts about the source.
    pub(super) server: &'a Server,
    pub(super) contents: Contents,
}

impl Load<'_> {
    /// Loads the roles and the template, and leaves the target without any other database. The target must
    /// have no session meanwhile, because `DROP DATABASE` would refuse.
    pub(super) async fn begin(&self) -> Result<(), Fault> {
        let read_roles = dump::read_roles(&self.server.superuser);
        self.pipe("the roles", dump::write_roles(), "", read_roles).await?;
        self.target.execute(DEFAULT_DATABASE, dump::DROP_TEMPLATE).await?;
        self.database(TEMPLATE, DEFAULT_DATABASE).await?;
        self.target.execute(TEMPLATE, dump::DROP_DEFAULT_DATABASE).await.map(drop)
    }

    /// Loads all other databases.
    pub(super) async fn finish(&self) -> Result<(), Fault> {
        for name in self.server.databases.iter().filter(|name| *name != TEMPLATE) {
            self.database(name, TEMPLATE).await?;
        }
        Ok(())
    }

    /// Creates and fills a database, from a session in an `existing` one.
    async fn database(&self, name: &str, existing: &str) -> Result<(), Fault> {
        let write = dump::write_database(name, self.contents);
        self.pipe(&format!("the database {name}"), write, "", dump::read(existing)).await?;
        self.run_printed(name, dump::OMITTED).await
    }

    /// Runs the statements in the target that a query prints in the same database of the source.
    pub(super) async fn run_printed(&self, name: &str, query: &str) -> Result<(), Fault> {
        let subject = format!("the database {name}");
        self.pipe(&subject, dump::write_query(name), query, dump::read(name)).await
    }

    async fn pipe(
        &self,
        subject: &str,
        write: Command,
        input: &str,
        read: Command,
    ) -> Result<(), Fault> {
        let (writer, reader) = tokio::try_join!(
            self.source.attempt(write, input.as_bytes()),
            self.target.attempt(read, &[])
        )?;
        // A reader that fails also ends the writer.
        if reader.code != 0 {
            let fault = failed_step(&format!("the load of {subject}"), &reader);
            return Err(fault.with("hint", dump::remedy(&reader.errors)));
        }
        if writer.code != 0 {
            let hint = "correct the cause in the old server, or stop a service that keeps locking or \
                        dropping tables, and apply again";
            return Err(failed_step(&format!("the dump of {subject}"), &writer).with("hint", hint));
        }
        Ok(())
    }
}
