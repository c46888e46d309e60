//! Golden-file commands for the entry. Node `nX` has the address 192.0.2.X in a /24.

use crate::world::World;
use jaco_model::command::{Command, EntryChange};
use jaco_model::entity::{
    AddressReport, AddressStatus, EntryHost, EntryReport, LinkAddress, Uplink, UplinkState,
};
use jaco_model::{ErrorCode, Fault, NodeId, level};
use jaco_queries::{plan_entry, wanted_entry_records};
use std::sync::Arc;

impl World {
    pub(crate) fn run_entry_command(&mut self, words: &[&str]) {
        match *words {
            ["set", key, value] => self.set_entry(key, value),
            ["public", node, address] => self.report_entry(node, |report| {
                report.host.public = [address.parse().unwrap()].into();
            }),
            ["unplugged", node] => self.report_entry(node, |report| report.host.links.clear()),
            ["no_http", node] => self.report_entry(node, |report| report.serves_http = false),
            ["uplink", node, word] => self.report_entry(node, |report| {
                let state = match word {
                    "silent" => UplinkState::Silent,
                    "no_carrier" => UplinkState::NoCarrier,
                    _ => UplinkState::Working,
                };
                report.reach.uplink = Some(Uplink { interface: "eth0".to_owned(), state });
            }),
            ["unserved", node, address] => self.report_entry(node, |report| {
                report.reach.unserved = [address.parse().unwrap()].into();
            }),
            ["plan"] => {
                let plan = plan_entry(&self.state, self.state.cluster_time());
                self.change_entry(plan.change.unwrap());
            }
            ["held"] => self.report_address(AddressStatus::Held { interface: "eth0".to_owned() }),
            ["stranger", address] => {
                let address = address.parse().unwrap();
                let mac = "02:00:00:00:00:99".to_owned();
                self.report_address(AddressStatus::Conflict { address, mac });
            }
            ["failed", ref cause @ ..] => {
                self.report_address(AddressStatus::Failed { cause: cause.join(" ") });
            }
            ["confirm"] => {
                let records = wanted_entry_records(&self.state, self.state.cluster_time()).unwrap();
                self.change_entry(EntryChange::Confirm { records, conflict: None });
            }
            ["provider", ref error @ ..] => {
                let fault = Fault::new(ErrorCode::DnsProviderFailed, error.join(" "))
                    .with("hint", "check the provider");
                self.change_entry(EntryChange::Fail { fault });
            }
            _ => panic!("unknown command: entry {words:?}"),
        }
    }

    /// Changes a setting, after which every node reports.
    fn set_entry(&mut self, key: &str, value: &str) {
        Arc::make_mut(self.state.cluster.as_mut().unwrap()).feature_level = level::NEWEST;
        let set = [(format!("entry.{key}"), value.trim_matches('"').to_owned())].into();
        self.send(Command::ChangeSettings { set, remove: [].into() });
        for node in ["n1", "n2", "n3"] {
            self.report_entry(node, |_| {});
        }
    }

    fn report_entry(&mut self, node: &str, change: impl FnOnce(&mut EntryReport)) {
        let address = format!("192.0.2.{}/24", node.trim_start_matches('n')).parse().unwrap();
        let links = vec![LinkAddress { interface: "eth0".to_owned(), address }];
        let host = EntryHost { links, ..EntryHost::default() };
        let first = EntryReport { host, has_proxy: true, serves_http: true, ..Default::default() };
        let node = NodeId::from(node);
        let mut report = self.state.entry_report(&node).cloned().unwrap_or(first);
        change(&mut report);
        self.send(Command::ReportEntry { node, report: Box::new(report) });
    }

    fn report_address(&mut self, status: AddressStatus) {
        let holder = self.state.entry_holder().unwrap().name.to_string();
        let address = self.state.entry_settings().unwrap().address.unwrap();
        self.report_entry(&holder, |report| {
            report.address = Some(AddressReport { address, status })
        });
    }

    fn change_entry(&mut self, change: EntryChange) {
        self.send(Command::ChangeEntry { change: Box::new(change) });
    }
}
