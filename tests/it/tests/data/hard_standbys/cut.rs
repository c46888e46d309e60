//! The node of two databases is cut off, while clients on that node go on writing. One database has
//! `auto`, and the other `manual`.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use jaco_it::data::bank::Bank;
use jaco_it::data::standbys;
use jaco_it::{Cluster, Node, now, with_disks};
use jaco_lab::ledger::{Commit, DATA, Database, Ledger, PORT, Writer};
use jaco_lab::{until, until_true};
use serde_json::json;

use crate::silent_client::SilentClient;
use crate::{HOLDER, NODES, PRIMARY, THIRD, copy_entries, directory_of, open, protect};

/// The time from the last renewal of a lease to the kill.
const LEASE: Duration = Duration::from_secs(45);

const AFTER: Duration = Duration::from_mins(1);

/// The longest time from the end of `after` to the first commit.
const RECOVERY_MAX: Duration = Duration::from_secs(30);

const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// A database with its clients on both sides of the cut.
struct Divided {
    bank: Bank,
    database: Database,
    /// The client on the node of the old primary.
    local: Writer,
}

/// The times that decide which copy must have a commit of a local client.
#[derive(Clone, Copy)]
struct Times {
    /// The time of the standby that was promoted.
    standby: SystemTime,
    cut: SystemTime,
    healed: SystemTime,
    /// The old primaries no longer ran.
    stopped: SystemTime,
}

#[test]
fn a_primary_that_is_cut_off_is_replaced_and_keeps_its_writes() -> Result<()> {
    with_disks("standby-cut", 3, 3, |c| {
        let mut auto = Divided::deploy(c, "auto", Database::Postgres)?;
        let mut manual = Divided::deploy(c, "manual", Database::Sqlite)?;
        standbys::await_lease(c.node(THIRD), &auto.bank)?;
        let mut silent_of_auto = SilentClient::connect(c.node(THIRD), &auto.bank)?;
        let mut silent_of_manual = SilentClient::connect(c.node(THIRD), &manual.bank)?;

        c.lab().isolate(c.node(PRIMARY).name())?;
        let cut = now();
        c.await_down(PRIMARY, THIRD)?;
        let time_of_auto = auto.accept_loss(c)?;
        let time_of_manual = manual.accept_loss(c)?;
        let mark = promote_by_hand(c, &manual, &mut silent_of_manual).context("manual")?;
        let outage = await_promotion(c, &auto, &mut silent_of_auto, cut).context("auto")?;

        let healed = now();
        c.lab().heal()?;
        leaves_the_last_route(c, &manual, mark)?;
        let times = Times { standby: time_of_auto, cut, healed, stopped: now() };
        c.healthy(&NODES)?;
        auto.has_each_commit_in_a_copy(c, times).context("auto")?;
        let times = Times { standby: time_of_manual, ..times };
        manual.has_each_commit_in_a_copy(c, times).context("manual")?;
        ensure!(outage < AFTER + RECOVERY_MAX, "`auto` had no commit for {outage:.1?}");
        Ok(())
    })
}

/// Returns the number of an entry that only the old primary has.
fn promote_by_hand(c: &Cluster, manual: &Divided, silent: &mut SilentClient) -> Result<u64> {
    silent.still_waits()?;
    c.node(THIRD).ok(&["--yes", "promote", &manual.bank.group()])?;
    silent.is_reset()?;
    let mark = manual.local.await_more()?.last().context("no commit")?.number;
    ensure!(port_shows(c.node(PRIMARY), mark)?, "the node that is cut off has lost its primary");
    for node in [HOLDER, THIRD] {
        let shows = until("the published port", standbys::TIMEOUT, || {
            Ok(port_shows(c.node(node), mark).ok())
        })?;
        ensure!(!shows, "the old primary is in the route of {}", c.node(node).name());
    }
    Ok(mark)
}

/// Returns the time from the cut to the first commit of the new primary.
fn await_promotion(
    c: &Cluster,
    auto: &Divided,
    silent: &mut SilentClient,
    cut: SystemTime,
) -> Result<Duration> {
    let Divided { bank, local, .. } = auto;
    standbys::await_stop(c.node(PRIMARY), bank)?;
    ensure!(!standbys::runs_on(c.node(HOLDER), bank)?, "two servers may have run at once");
    silent.still_waits()?;
    standbys::await_start(c.node(HOLDER), bank)?;
    let started = now();
    silent.is_reset()?;
    let resumed = until("a commit", standbys::TIMEOUT, || {
        let commits = bank.commits();
        Ok(commits.get(Commit::before(&commits, cut + LEASE).len()).copied())
    })?;
    ensure!(!standbys::runs_on(c.node(PRIMARY), bank)?, "the old primary has started again");

    let last_local = local.commits().last().context("no commit")?.acknowledged_at;
    let written = last_local.duration_since(cut).context("no local commit after the cut")?;
    let outage = resumed.acknowledged_at.duration_since(cut)?;
    println!(
        "auto: local commits for {written:.1?} after the cut, others again after {outage:.1?}"
    );
    ensure!(written < LEASE, "the old primary has outlasted its lease");
    ensure!(started >= cut + AFTER, "the standby has not waited for `after`");
    Ok(outage)
}

/// Waits until the old primary of `manual` has stopped. No other node leads to it meanwhile.
fn leaves_the_last_route(c: &Cluster, manual: &Divided, mark: u64) -> Result<()> {
    until_true("the end of the old primary", standbys::TIMEOUT, || {
        for node in [HOLDER, THIRD].map(|node| c.node(node)) {
            ensure!(!port_shows(node, mark)?, "the old primary is in the route of {}", node.name());
        }
        let old = c.node(PRIMARY);
        let leads_to_new = port_shows(old, mark).is_ok_and(|shows| !shows);
        Ok(leads_to_new && !standbys::runs_on(old, &manual.bank)?)
    })
}

/// Returns true if the SQLite behind the published port of this node has an entry.
fn port_shows(node: &Node, number: u64) -> Result<bool> {
    let address = SocketAddr::from((node.host().address(), PORT));
    let mut stream = TcpStream::connect_timeout(&address, QUERY_TIMEOUT)?;
    stream.set_read_timeout(Some(QUERY_TIMEOUT))?;
    writeln!(stream, "SELECT count(*) FROM entries WHERE n = {number};")?;
    let count = BufReader::new(stream).lines().next().context("no answer")??;
    Ok(count.parse::<u64>()? > 0)
}

impl Divided {
    /// The deployment has the name of its `failover`.
    fn deploy(c: &Cluster, failover: &'static str, database: Database) -> Result<Divided> {
        database.import(c.lab())?;
        let mut bank = open(c, failover, database)?;
        let services = &mut bank.compose["services"];
        services["local"] = database.client(c.node(PRIMARY).name());
        services["local"]["x-jaco"] = json!({ "on_node_loss": { "action": "wait" } });
        if database == Database::Sqlite {
            services["db"]["ports"] = json!([format!("{PORT}:{PORT}")]);
        }
        protect(c, &mut bank, failover, HOLDER)?;
        let local = bank.ledger(c.node(PRIMARY), "local")?.write_to("db")?;
        local.await_more()?;
        Ok(Divided { bank, database, local })
    }

    /// Returns the time of the standby. The remote client may lose what it has written since.
    fn accept_loss(&mut self, c: &Cluster) -> Result<SystemTime> {
        let time = standbys::time(c.node(THIRD), &self.bank)?;
        self.bank.accept_loss(time..now());
        Ok(time)
    }

    fn has_each_commit_in_a_copy(self, c: &Cluster, times: Times) -> Result<()> {
        let Divided { bank, local, .. } = &self;
        bank.is_whole_on(c, HOLDER)?;
        let commits = local.await_more()?;
        let since_stop = &commits[Commit::before(&commits, times.stopped).len()..];
        let in_primary = [Commit::before(&commits, times.standby), since_stop].concat();
        bank.ledger(c.node(HOLDER), "db")?.verify(&in_primary).context("the local client")?;

        let remote = bank.commits();
        let in_old = [Commit::before(&commits, times.healed), Commit::before(&remote, times.cut)];
        self.diverged_copy_has(c.node(PRIMARY), &in_old.concat()).context("the diverged copy")?;
        let n_kept = in_old[0].len() - Commit::before(&commits, times.cut).len();
        println!("{}: {n_kept} local commits after the cut are in the diverged copy", bank.name());
        Ok(())
    }

    /// Starts a server on a duplicate of the copy, as the manual says, and then gives the copy up.
    fn diverged_copy_has(&self, old: &Node, commits: &[Commit]) -> Result<()> {
        let copy = standbys::await_copy(old, &self.bank, "diverged")?;
        let directory = directory_of(old, &copy)?;
        let duplicate = old.host().data_dir().join(self.bank.name());
        copy_entries(&directory.join("_data"), &duplicate)?;
        let container = format!("rescue-{}", self.bank.name());
        let mount = format!("--volume={}:{DATA}", duplicate.display());
        let run = ["run", "--detach", "--network=none", "--name", &container, &mount];
        old.host().run_docker(&[&run[..], &[self.database.image()]].concat())?;
        Ledger::in_container(old.host(), &container).verify(commits)?;
        old.host().run_docker(&["rm", "--force", &container])?;

        let name = copy["name"].as_str().context("no name")?;
        let number = copy["copy"].to_string();
        old.ok(&["--yes", "volume", "rm", name, "--copy", &number, "--node", old.name()])?;
        ensure!(!directory.try_exists()?, "the copy is still there");
        Ok(())
    }
}
