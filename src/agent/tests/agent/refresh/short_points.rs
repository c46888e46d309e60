//! Points of real databases under load without a pause, and the files that a standby omits.

use super::Nodes;
use super::standbys::{delay, scan};
use crate::writer::{Writer, python};
use jaco_lab::Program;
use jaco_wire::agent::{Finding, PassKind};
use std::fs;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// The small log and pool make the server write pages all the time.
const SERVER_OPTIONS: &str = "--no-defaults --user=root --skip-networking --skip-grant-tables \
    --innodb-log-file-size=8M --innodb-buffer-pool-size=8M --innodb-flush-method=O_DIRECT";

const TABLES: &str = "create database shop; use shop; create table uploads (id int primary key);
    create table accounts (id int primary key, money int, padding text, key (money));
    insert into accounts select seq, 0, repeat('x', 2000) from seq_0_to_3999";

/// Stores a file, and then commits its row together with a transfer.
const LOAD: &str = "for n in 1..20000 do
    execute immediate concat('select 1 into dumpfile ''', @@datadir, '../uploads/', n, '''');
    start transaction;
    insert into uploads values (n);
    update accounts set money = money + n where id = n * 7 % 4000;
    update accounts set money = money - n where id = n * 911 % 4000;
    commit;
    do sleep(rand() * 0.4);
    end for";

const CHECK: &str = "use shop; check table accounts, uploads extended;
    select sum(money), count(*) from accounts; select count(*) from uploads";

const SOUND: &str = "shop.accounts\tcheck\tstatus\tOK\nshop.uploads\tcheck\tstatus\tOK\n0\t4000\n";

/// A process that is killed when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct MariaDb {
    server: Running,
    /// It has the socket and the log.
    run: TempDir,
}

impl MariaDb {
    fn start(directory: &Path) -> MariaDb {
        let run = TempDir::new().expect("a directory");
        let log = run.path().join("log");
        let mut command =
            Program::fetch("mariadb-server-core", "mariadbd").expect("MariaDB").command();
        command.args(SERVER_OPTIONS.split(' ')).arg("--datadir").arg(directory);
        command.arg("--socket").arg(run.path().join("socket")).env("TMPDIR", run.path());
        command.stderr(fs::File::create(&log).expect("the directory is new"));
        let mut database = MariaDb { server: Running(command.spawn().expect("it starts")), run };
        for _ in 0..1_000 {
            if database.client("select 1").output().expect("it starts").status.success() {
                return database;
            }
            if database.server.0.try_wait().expect("it is a child").is_some() {
                break;
            }
            std::thread::park_timeout(Duration::from_millis(100));
        }
        panic!("MariaDB has not started: {:?}", fs::read_to_string(log));
    }

    fn client(&self, statements: &str) -> Command {
        let mut command =
            Program::fetch("mariadb-client-core", "mariadb").expect("MariaDB").command();
        command.args(["--no-defaults", "--batch", "--skip-column-names", "--execute", statements]);
        command.arg("--socket").arg(self.run.path().join("socket")).stdin(Stdio::null());
        command
    }
}

#[track_caller]
fn output(command: &mut Command) -> String {
    let output = command.output().expect("it starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Checks clones of the standby until `POINTS` of them, or 200, each had more rows than the last.
fn check_points(nodes: &Nodes, count_rows: impl Fn(&Path) -> usize) {
    let wanted: u64 = std::env::var("POINTS").map_or(200, |text| text.parse().expect("a number"));
    let agents = nodes.start_with_wal();
    let clone = nodes.path("clone");
    let mut n_points = 0;
    let mut last_rows = 0;
    for now in 1..100 + 10 * wanted {
        match agents.scan(&scan(now)) {
            Ok(Finding::Quiescent) => {}
            Ok(Finding::Busy | Finding::Filled | Finding::Unchanged) => continue,
            other => panic!("{other:?}"),
        }
        output(Command::new("cp").arg("-a").arg(nodes.path("new/data")).arg(&clone));
        let rows = count_rows(&clone);
        fs::remove_dir_all(&clone).expect("it exists");
        assert!(rows >= last_rows, "{rows} rows after {last_rows}");
        n_points += u64::from(rows > last_rows);
        last_rows = rows;
        if n_points == wanted {
            return;
        }
    }
    panic!("only {n_points} looks have made a point with new rows");
}

#[test]
fn short_points_of_sqlite_under_load_are_whole() {
    let nodes = Nodes::new();
    let _writer = Writer::start("shop", &nodes.path("old/data"));
    check_points(&nodes, |clone| output(&mut python("check_shop", clone)).trim().parse().unwrap());
}

#[test]
fn short_points_of_mariadb_under_load_are_whole() {
    let nodes = Nodes::new();
    for name in ["mysql", "uploads"] {
        fs::create_dir(nodes.source(name)).unwrap();
    }
    let database = MariaDb::start(&nodes.source("mysql"));
    output(&mut database.client(TABLES));
    let _load = Running(database.client(LOAD).args(["--delimiter=//", "shop"]).spawn().unwrap());
    check_points(&nodes, |clone| {
        let recovered = MariaDb::start(&clone.join("mysql"));
        let report = output(&mut recovered.client(CHECK));
        let Some(rows) = report.strip_prefix(SOUND) else { panic!("{report}") };
        let rows: usize = rows.trim().parse().unwrap();
        let files = fs::read_dir(clone.join("uploads")).unwrap().count();
        assert!(files == rows || files == rows + 1, "{files} files for {rows} rows");
        rows
    });
}

#[test]
fn a_point_waits_for_a_write_that_has_set_its_stamp_and_stalls() {
    assert!(rustix::process::geteuid().is_root(), "only root can make the kernel wait for a page");
    let nodes = Nodes::new();
    fs::write(nodes.source("table"), [1_u8; 4096]).unwrap();
    let agents = nodes.start_with_wal();
    delay();
    assert_eq!(agents.scan(&scan(1)), Ok(Finding::Filled));
    assert_eq!(agents.scan(&scan(2)), Ok(Finding::Quiescent));
    let _writer = Writer::start("stall", &nodes.path("old/data"));
    assert_eq!(agents.scan(&scan(3)), Ok(Finding::Quiescent));
    assert_eq!(fs::read(nodes.copy("table")).unwrap(), [0_u8; 4096]);
}

#[test]
fn excluded_files_disturb_no_point_and_a_move_takes_them_along() {
    let nodes = Nodes::new();
    fs::create_dir(nodes.source("cache")).unwrap();
    fs::write(nodes.source("upload"), "kept").unwrap();
    let writer = Writer::start("busy", &nodes.source("cache"));
    let agents = nodes.start_feeding(|task| task.exclude = vec!["cache".to_owned()]);
    delay();
    for (now, finding) in (1..).zip([Finding::Filled, Finding::Quiescent, Finding::Unchanged]) {
        assert_eq!(agents.scan(&scan(now)), Ok(finding));
    }
    assert_eq!(fs::read(nodes.copy("upload")).unwrap(), b"kept");
    assert!(!nodes.copy("cache").try_exists().unwrap());
    drop((writer, agents));
    nodes.start().pass(PassKind::Point).unwrap();
    nodes.assert_equal();
}

#[test]
fn a_scan_names_the_file_that_keeps_changing() {
    let nodes = Nodes::new();
    let agents = nodes.start_with_wal();
    delay();
    assert_eq!(agents.scan(&scan(1)), Ok(Finding::Filled));
    assert_eq!(agents.scan(&scan(2)), Ok(Finding::Quiescent));
    assert_eq!(agents.held_back_by(), None);
    let _writer = Writer::start("busy", &nodes.path("old/data"));
    // On a loaded machine even this writer is idle now and then.
    let busy = (3..200).find_map(|now| {
        agents.scan(&scan(now)).unwrap();
        agents.held_back_by().filter(|busy| busy.path == "mapped" || busy.path == "db")
    });
    assert_eq!(busy.unwrap().part, nodes.sent_places()[0].part);
}
