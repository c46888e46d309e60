//! The daemon's next step with its proxy.
//!
//! The driver performs one step at a time. If one fails, it discards the controller and makes a new
//! one from the proxies that it then finds, as a new daemon does. So a daemon may end at any step.

use crate::lifecycle::SILENCE_MAX;
use crate::messages::{Hello, Pid, Status};
use jaco_ingress_core::{ListenKey, ListenKind, Table, TableOrigin};
use jaco_kit_core::Mono;
use std::sync::Arc;
use std::time::Duration;

const PING_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before new sockets are copied, so that those of a port range are copied together.
const COPY_DELAY: Duration = Duration::from_millis(100);

/// The longest time that a table is withheld because a proxy has a newer one.
const CATCH_UP_MAX: Duration = Duration::from_secs(10);

/// An action of the driver.
#[derive(Clone, Debug)]
pub enum Step {
    /// Add the listening sockets of a proxy to those that the daemon holds.
    AddSockets(Pid),
    /// Start a proxy, and call [`Controller::started`].
    Start,
    /// Release the sockets that the table does not need, and give the others to the proxy.
    GiveSockets {
        pid: Pid,
        table: Arc<Table>,
    },
    /// Send a table as its difference to `before`, and call [`Controller::replied`].
    Serve {
        pid: Pid,
        table: Arc<Table>,
        before: Option<Arc<Table>>,
    },
    /// Retire a proxy, and pass its UDP flows to the successor.
    Retire {
        pid: Pid,
        successor: Pid,
    },
    /// Replace the sockets that the daemon holds by those of its proxy.
    ReplaceSockets(Pid),
    Listen {
        pid: Pid,
        keys: Vec<ListenKey>,
    },
    /// Show that the daemon runs, and call [`Controller::replied`].
    Ping {
        pid: Pid,
        has_table: bool,
    },
    /// Wait until this time, or until the table or the listeners change.
    Wait(Mono),
}

/// Brings a node's proxies to the point where one of this daemon's identity serves its table.
#[derive(Debug)]
pub struct Controller {
    own: Option<OwnProxy>,
    /// The other proxies that are not retired.
    predecessors: Vec<Pid>,
    /// The proxies whose sockets the daemon does not hold yet.
    uncopied: Vec<Pid>,
    /// The tables that the proxies had when they were found.
    found_tables: Vec<(Pid, TableOrigin)>,
    first_step_at: Option<Mono>,
    withheld_since: Option<Mono>,
}

#[derive(Debug)]
struct OwnProxy {
    pid: Pid,
    /// True if it was adopted with a table.
    had_table: bool,
    has_sockets: bool,
    /// The last table from this daemon.
    table: Option<Arc<Table>>,
    next_ping: Mono,
    /// The proxy's count of changes to its sockets, as last reported.
    socket_changes: Option<u64>,
    has_other_sockets: bool,
}

impl OwnProxy {
    fn new(pid: Pid, had_table: bool) -> OwnProxy {
        OwnProxy {
            pid,
            had_table,
            has_sockets: false,
            table: None,
            next_ping: Mono(0),
            socket_changes: None,
            has_other_sockets: false,
        }
    }

    fn serve(&mut self, table: &Arc<Table>) -> Step {
        let before = self.table.replace(table.clone());
        Step::Serve { pid: self.pid, table: table.clone(), before }
    }
}

impl Controller {
    /// Adopts a proxy with this identity if one is not retired, and prefers one that has a table.
    pub fn new(identity: &str, found: &[(Pid, Hello, Status)]) -> Controller {
        let active = || found.iter().filter(|(_, _, status)| status.retired_for_ms.is_none());
        let adopted = active()
            .filter(|(_, hello, _)| hello.identity == identity)
            .max_by_key(|(_, _, status)| status.table.is_some());
        let own = adopted.map(|(pid, _, status)| OwnProxy::new(*pid, status.table.is_some()));
        let uncopied: Vec<Pid> = active().map(|(pid, ..)| *pid).collect();
        let mut predecessors = uncopied.clone();
        predecessors.retain(|pid| own.as_ref().is_none_or(|own| own.pid != *pid));
        let found_tables =
            active().filter_map(|(pid, _, status)| Some((*pid, status.table?))).collect();
        Controller {
            own,
            predecessors,
            uncopied,
            found_tables,
            first_step_at: None,
            withheld_since: None,
        }
    }

    /// Returns the next step, and takes it as done. `table` is the newest table of the ingress core,
    /// and `unopened` are the listeners that the core has asked for.
    pub fn next_step(
        &mut self,
        now: Mono,
        table: Option<&Arc<Table>>,
        unopened: impl Iterator<Item = ListenKey>,
    ) -> Step {
        self.forget_tables_of_retired(now);
        if let Some(pid) = self.uncopied.pop() {
            return Step::AddSockets(pid);
        }
        let table = table.filter(|table| !self.must_withhold(now, table));
        let Some(own) = &mut self.own else { return Step::Start };
        let pid = own.pid;
        if now >= own.next_ping {
            own.next_ping = now.plus(PING_INTERVAL);
            return Step::Ping { pid, has_table: own.table.is_some() };
        }
        let Some(table) = table else { return Step::Wait(own.next_ping) };
        if !std::mem::replace(&mut own.has_sockets, true) {
            return Step::GiveSockets { pid, table: table.clone() };
        }
        let Some(served) = own.table.clone() else { return own.serve(table) };
        // Between these two, new clients wait in the sockets. So only one proxy accepts.
        if let Some(predecessor) = self.predecessors.pop() {
            return Step::Retire { pid: predecessor, successor: pid };
        }
        // The daemon's copy of a closed socket would be in the way of a new one.
        if std::mem::take(&mut own.has_other_sockets) {
            return Step::ReplaceSockets(pid);
        }
        let keys: Vec<ListenKey> = unopened.filter(|key| can_open(&served, key)).collect();
        if !keys.is_empty() {
            own.next_ping = own.next_ping.min(now.plus(COPY_DELAY));
            return Step::Listen { pid, keys };
        }
        if Arc::ptr_eq(&served, table) { Step::Wait(own.next_ping) } else { own.serve(table) }
    }

    /// A predecessor gets no ping, so it retires by itself. Nobody would accept while a table is
    /// withheld for its sake.
    fn forget_tables_of_retired(&mut self, now: Mono) {
        if now.since(*self.first_step_at.get_or_insert(now)) >= SILENCE_MAX {
            self.found_tables.retain(|(pid, _)| !self.predecessors.contains(pid));
        }
    }

    /// Returns true while the table would take a replica or a guard away from the proxy only because
    /// this daemon has applied less than its predecessor.
    fn must_withhold(&mut self, now: Mono, table: &Table) -> bool {
        let TableOrigin { epoch, index } = table.origin;
        let is_newer = |found: &TableOrigin| found.epoch == epoch && found.index > index;
        if !self.found_tables.iter().any(|(_, found)| is_newer(found)) {
            return false;
        }
        now.since(*self.withheld_since.get_or_insert(now)) < CATCH_UP_MAX
    }

    /// Records the result of [`Step::Start`].
    pub fn started(&mut self, pid: Pid) {
        self.own = Some(OwnProxy::new(pid, false));
    }

    /// Records the proxy's count of changes to its sockets.
    pub fn replied(&mut self, socket_changes: u64) {
        if let Some(own) = &mut self.own {
            let before = own.socket_changes.replace(socket_changes);
            own.has_other_sockets |= before != Some(socket_changes);
        }
    }

    /// Returns this daemon's proxy, once that has a table and no other one accepts.
    pub fn serving(&self) -> Option<Pid> {
        let own = self.own.as_ref()?;
        let has_table = own.had_table || own.table.is_some();
        (has_table && self.predecessors.is_empty()).then_some(own.pid)
    }

    /// Returns the table of this daemon under which new clients are served.
    pub fn served_table(&self) -> Option<&Arc<Table>> {
        self.serving()?;
        self.own.as_ref()?.table.as_ref()
    }
}

/// Returns false for a port that only a later table has, whose first clients would be reset.
fn can_open(table: &Table, key: &ListenKey) -> bool {
    !matches!(key.kind, ListenKind::Port(_)) || table.ports.contains_key(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use jaco_model::spec::Protocol;

    const NEW: Pid = Pid(9);

    fn table(epoch: u64, index: u64) -> Arc<Table> {
        Arc::new(Table { origin: TableOrigin { epoch, index }, ..Table::default() })
    }

    fn proxy(pid: u32, identity: &str, index: Option<u64>) -> (Pid, Hello, Status) {
        let hello =
            Hello { version: String::new(), identity: identity.to_owned(), answers_dns: true };
        let table = index.map(|index| TableOrigin { epoch: 0, index });
        (Pid(pid), hello, Status { table, ..Status::default() })
    }

    /// Performs the steps up to the next wait, for a core that wants to open `kind`.
    fn run(
        controller: &mut Controller,
        at: u64,
        table: Option<&Arc<Table>>,
        kind: ListenKind,
    ) -> String {
        let mut unopened = vec![ListenKey { kind, address: ([0, 0, 0, 0], 1).into() }];
        let mut steps = Vec::new();
        loop {
            let step = controller.next_step(Mono(at), table, unopened.iter().copied());
            match step {
                Step::Start => controller.started(NEW),
                Step::Serve { .. } | Step::Ping { .. } => controller.replied(0),
                Step::Listen { .. } => unopened.clear(),
                _ => {}
            }
            steps.push(match step {
                Step::AddSockets(pid) => format!("add {}", pid.0),
                Step::Start => "start".to_owned(),
                Step::GiveSockets { pid, .. } => format!("give {}", pid.0),
                Step::Serve { pid, before: None, .. } => format!("table {}", pid.0),
                Step::Serve { pid, .. } => format!("delta {}", pid.0),
                Step::Retire { pid, .. } => format!("retire {}", pid.0),
                Step::ReplaceSockets(pid) => format!("replace {}", pid.0),
                Step::Listen { pid, .. } => format!("listen {}", pid.0),
                Step::Ping { pid, .. } => format!("ping {}", pid.0),
                Step::Wait(_) => return steps.join(", "),
            });
        }
    }

    fn take_over(found: &[(Pid, Hello, Status)]) -> String {
        run(&mut Controller::new("own", found), 0, Some(&table(0, 5)), ListenKind::Http)
    }

    #[test]
    fn a_proxy_of_the_same_identity_is_adopted() {
        let steps = take_over(&[proxy(1, "own", Some(5))]);
        assert_eq!(steps, "add 1, ping 1, give 1, table 1, replace 1, listen 1");
    }

    #[test]
    fn another_proxy_is_retired_after_the_new_one_has_a_table_and_before_that_listens() {
        let steps = take_over(&[proxy(1, "other", Some(5))]);
        assert_eq!(steps, "add 1, start, ping 9, give 9, table 9, retire 1, replace 9, listen 9");
    }

    #[test]
    fn a_retired_proxy_is_left_alone() {
        let mut retired = proxy(1, "own", Some(9));
        retired.2.retired_for_ms = Some(0);
        assert_eq!(take_over(&[retired]), take_over(&[]));
    }

    #[test]
    fn a_replacement_that_a_crash_has_interrupted_is_finished() {
        let steps = take_over(&[proxy(1, "own", Some(5)), proxy(2, "other", Some(5))]);
        assert_eq!(steps, "add 2, add 1, ping 1, give 1, table 1, retire 2, replace 1, listen 1");
    }

    #[test]
    fn the_way_back_before_a_takeover_keeps_the_old_proxy() {
        let steps = take_over(&[proxy(1, "own", Some(5)), proxy(2, "other", None)]);
        assert_eq!(steps, "add 2, add 1, ping 1, give 1, table 1, retire 2, replace 1, listen 1");
    }

    #[test]
    fn the_old_proxy_serves_until_the_daemon_has_a_table() {
        let mut controller = Controller::new("own", &[proxy(1, "other", Some(5))]);
        assert_eq!(run(&mut controller, 0, None, ListenKind::Http), "add 1, start, ping 9");
        assert_eq!(controller.serving(), None);
        run(&mut controller, 1, Some(&table(0, 5)), ListenKind::Http);
        assert_eq!(controller.serving(), Some(NEW));
    }

    #[test]
    fn an_older_table_waits_until_it_has_caught_up_or_for_ten_seconds() {
        for (at, later, is_sent) in [
            (9_999, table(0, 4), false),
            (10_000, table(0, 4), true),
            (1, table(0, 5), true),
            (1, table(1, 1), true),
        ] {
            let mut controller = Controller::new("own", &[proxy(1, "own", Some(5))]);
            let steps = run(&mut controller, 0, Some(&table(0, 3)), ListenKind::Http);
            assert_eq!(steps, "add 1, ping 1");
            run(&mut controller, at, Some(&later), ListenKind::Http);
            assert_eq!(controller.served_table().is_some(), is_sent, "{at} {:?}", later.origin);
        }
    }

    #[test]
    fn an_older_table_does_not_wait_for_a_proxy_that_has_retired_by_itself() {
        for (identity, at, is_sent) in
            [("other", 29_999, false), ("other", 30_000, true), ("own", 30_000, false)]
        {
            let mut controller = Controller::new("own", &[proxy(1, identity, Some(5))]);
            run(&mut controller, 0, None, ListenKind::Http);
            run(&mut controller, at, Some(&table(0, 3)), ListenKind::Http);
            assert_eq!(controller.served_table().is_some(), is_sent, "{identity} {at}");
        }
    }

    #[test]
    fn later_tables_are_deltas_and_a_port_waits_for_its_table() {
        let port = ListenKind::Port(Protocol::Tcp);
        let mut controller = Controller::new("own", &[]);
        run(&mut controller, 0, Some(&table(0, 1)), port);
        let second = table(0, 2);
        assert_eq!(run(&mut controller, 1, Some(&second), port), "delta 9");
        assert_eq!(run(&mut controller, 1_000, Some(&second), port), "ping 9");
    }
}
