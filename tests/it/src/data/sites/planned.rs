//! Planned work on WordPress, or on Django behind PgBouncer, and its cost for the visitors.
//!
//! A [`Site`] does not depend on the program that runs it, and a [`ClusterSite`] is one on JACO. The
//! suite `sites` asserts that no request fails. The benchmark `planned` records the waits.

mod cluster_site;
mod operation;
mod own_start;

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use jaco_lab::Host;
use jaco_lab::applications::{Application, StockPostgres, User};
use serde_json::{Value, json};

pub use cluster_site::{ClusterSite, FRONT};
pub use operation::Operation;

use crate::pause::{pause, unix_ms};
use crate::traffic::open_load::{OpenLoad, Traffic};

/// The version of PostgreSQL in Django's compose file, and the one that it is upgraded to.
const OLD_POSTGRES: StockPostgres = StockPostgres::V13;
const NEW_POSTGRES: StockPostgres = StockPostgres::V18;

/// A row that fills a database has 1 kB, of which a quarter does not compress.
const ROWS_PER_MEGABYTE: u64 = 1_000;

/// The time for the slow request to reach the application.
const SLOW_REQUEST_LEAD: Duration = Duration::from_millis(500);

/// Returns the host and the id of a service's running container.
pub type Locate<'a> = &'a dyn Fn(&str) -> Result<(Host, String)>;

/// The compose files of a site, and its user.
#[derive(Debug)]
pub struct Site {
    pub application: Application,
    /// The application's usual compose file, with the present images.
    pub compose: String,
    /// A second compose file.
    pub overlay: Value,
    pub user: User,
    /// The present image of the application.
    image: String,
    /// Each edit takes its new values from this count.
    n_edits: u32,
}

/// The cost of one operation.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub traffic: Traffic,
    /// The time in which the application or its database was running, but did not serve yet.
    pub own_start: Duration,
    /// The acknowledged writes that the site lacks, apart from those that a restore has taken back.
    pub lost_writes: Vec<u64>,
}

impl Site {
    /// `application` is WordPress, or Django with PgBouncer.
    pub fn new(application: Application, user: User) -> Result<Site> {
        Ok(Site {
            application,
            compose: application.compose()?,
            overlay: json!({ "services": {} }),
            user,
            image: application.image().to_owned(),
            n_edits: 0,
        })
    }

    /// Returns the service that the visitors reach.
    #[must_use]
    pub fn web_service(&self) -> &'static str {
        self.application.services()[0]
    }

    /// Returns the port on which that service listens.
    #[must_use]
    pub fn web_port(&self) -> u16 {
        if self.application == Application::WordPress { 80 } else { 8000 }
    }

    /// Sets up the application after its first deploy, and fills its database.
    pub fn install(&mut self, locate: Locate<'_>, megabytes: u64) -> Result<()> {
        self.user.await_answer()?;
        let (web_host, web) = locate(self.web_service())?;
        self.user.install(&web_host, &web)?;
        let (db_host, db) = locate("db")?;
        let n_rows = megabytes * ROWS_PER_MEGABYTE;
        if self.application == Application::WordPress {
            let add_slow_page = ["sh", "-c", "echo '<?php sleep(25);' >slow.php"];
            web_host.exec_between_pauses(&web, &add_slow_page)?;
            fill_mariadb(&db_host, &db, n_rows)
        } else {
            fill_postgres(&db_host, &db, n_rows)
        }
    }

    /// Changes the compose files for an operation. A new image of the application is built on `builder`.
    pub fn edit(&mut self, operation: Operation, builder: &Host) -> Result<()> {
        self.n_edits += 1;
        match operation {
            Operation::Update | Operation::SlowUpdate => {
                let usual = self.application.image();
                let image = format!("{usual}-{}", self.n_edits);
                builder.build_image(&image, usual, "release", image.as_bytes())?;
                self.compose = self.compose.replace(&self.image, &image);
                self.image = image;
            }
            Operation::Setting => self.overlay["services"]["db"]["command"] = self.server_command(),
            Operation::Upgrade => {
                let compose = self.compose.replace(OLD_POSTGRES.tag(), NEW_POSTGRES.tag());
                self.compose = compose.replace(OLD_POSTGRES.volume(), NEW_POSTGRES.volume());
            }
            Operation::Restart
            | Operation::RestartInPlace
            | Operation::StoppedBackup
            | Operation::Move
            | Operation::Switchover
            | Operation::Drain
            | Operation::Restore => {}
        }
        Ok(())
    }

    fn server_command(&self) -> Value {
        if self.application == Application::WordPress {
            json!(["mariadbd", format!("--table-open-cache={}", 2_000 + self.n_edits)])
        } else {
            json!(["postgres", "-c", format!("work_mem={}MB", 4 + self.n_edits)])
        }
    }

    /// Runs `perform` under load. Fails if that has not stopped the service that the operation is about.
    pub fn measure(
        &self,
        operation: Operation,
        locate: Locate<'_>,
        perform: impl FnOnce() -> Result<()>,
    ) -> Result<Outcome> {
        let began_ms = unix_ms();
        let (traffic, ()) = OpenLoad::during(&self.user, |load| {
            if operation == Operation::SlowUpdate {
                load.send_slow_request()?;
                pause(SLOW_REQUEST_LEAD);
            }
            perform()
        })?;

        let web_start = own_start::since(began_ms, locate, self.web_service())?;
        let db_start = own_start::since(began_ms, locate, "db")?;
        let start = if operation.is_update() { &web_start } else { &db_start };
        ensure!(start.is_some(), "the operation has not restarted its service");

        let mut lost_writes = self.lost_writes(&traffic)?;
        if operation == Operation::Restore {
            ensure!(!lost_writes.is_empty(), "the restore has taken back no write");
            lost_writes.clear();
        }
        Ok(Outcome { traffic, own_start: own_start::total(web_start, db_start), lost_writes })
    }

    /// Returns the acknowledged writes that lack their row or their file.
    pub fn lost_writes(&self, traffic: &Traffic) -> Result<Vec<u64>> {
        Ok(self.user.rows()?.missing(&traffic.acknowledged()))
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "own start {:.1} s, {} writes lost, {}",
            self.own_start.as_secs_f64(),
            self.lost_writes.len(),
            self.traffic
        )
    }
}

/// Ends with a flush, which the first stop of the server would otherwise have to do.
fn fill_mariadb(host: &Host, container: &str, n_rows: u64) -> Result<()> {
    let sql = format!(
        "CREATE TABLE articles (id bigint PRIMARY KEY, body blob);
        INSERT INTO articles SELECT seq, CONCAT(RANDOM_BYTES(256), REPEAT('tea ', 180))
        FROM seq_1_to_{n_rows};
        FLUSH TABLES articles FOR EXPORT"
    );
    host.exec_between_pauses(container, &["mariadb", "wordpress", "--execute", &sql]).map(drop)
}

/// Ends with the work that autovacuum and the first stop of the server would otherwise have to do.
fn fill_postgres(host: &Host, container: &str, n_rows: u64) -> Result<()> {
    let noise = "SELECT string_agg(sha512(int8send(id * 4 + part)), ''::bytea) \
        FROM generate_series(0, 3) part";
    let fill = format!(
        "CREATE TABLE articles AS SELECT id, ({noise}) || repeat('tea ', 180)::bytea AS body
        FROM generate_series(1, {n_rows}) id"
    );
    for sql in [fill.as_str(), "VACUUM (FREEZE, ANALYZE) articles", "CHECKPOINT"] {
        host.exec_between_pauses(container, &["psql", "--username=gallery", "--command", sql])?;
    }
    Ok(())
}
