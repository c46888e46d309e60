//! The commands of the scripts.

use crate::host::Contact;
use crate::lan::Lan;
use jaco_entry_core::{Input, has_handed_over};
use jaco_fixtures::START;
use jaco_model::WallMs;
use jaco_model::command::Command;
use jaco_model::entity::NodeStatus;
use std::collections::BTreeSet;

pub(crate) fn run(lan: &mut Lan, line: &str) {
    match *line.split_whitespace().collect::<Vec<_>>() {
        ["wait", seconds] => lan.wait((seconds.parse::<f64>().unwrap() * 1_000.0) as u64),
        ["set", setting] => {
            let (key, value) = setting.split_once('=').unwrap();
            let set = [(format!("entry.{key}"), value.to_owned())].into();
            lan.apply(Command::ChangeSettings { set, remove: BTreeSet::new() }).unwrap();
        }
        ["stranger", address] => lan.stranger = address.parse().ok(),
        ["quiet"] => drop(lan.take_log()),
        [host, ref action @ ..] => act(lan, host[1..].parse().unwrap(), action),
        [] => {}
    }
    lan.wait(0);
}

fn act(lan: &mut Lan, at: usize, action: &[&str]) {
    let host = &mut lan.hosts[at];
    match *action {
        ["down"] => lan.set_status(at, NodeStatus::Down),
        ["up"] => lan.set_status(at, NodeStatus::Ready),
        ["cut"] => lan.connect(at, Contact::Lost),
        ["cut", "silently"] => lan.connect(at, Contact::Silent),
        ["connected"] => lan.connect(at, Contact::Whole),
        ["killed"] => host.core = None,
        ["started"] => lan.start(at),
        ["frozen"] => host.is_frozen = true,
        ["thawed"] => host.is_frozen = false,
        ["split"] => host.is_split = true,
        ["healed"] => host.is_split = false,
        ["unplugged" | "plugged"] => {
            host.has_carrier = action == ["plugged"];
            host.report_network();
        }
        ["unrouted"] => {
            host.has_default_route = false;
            host.report_network();
        }
        ["flushed"] => {
            host.assigned.clear();
            host.report_network();
        }
        ["has", address] => {
            host.own_addresses.push(address.to_owned());
            host.report_network();
        }
        ["proxy", state] => host.tell(Input::ProxyChanged(state == "runs")),
        ["stopping"] => host.tell(Input::Stopping),
        ["may", "stop?"] => {
            let may_stop = has_handed_over(&lan.state, &host.name.as_str().into(), WallMs(START));
            lan.note(at, if may_stop { "may stop" } else { "must wait" });
        }
        ["cannot", "ask"] => host.can_ask = false,
        ["command", "set"] => {
            host.settings.command = vec!["/assign".to_owned()];
            lan.start(at);
        }
        ["command", "succeeds"] => host.command_result = Some(Ok(())),
        ["command", "fails"] => host.command_result = Some(Err("unauthorized".to_owned())),
        ["command", "hangs"] => host.command_result = None,
        _ => panic!("unknown action: {action:?}"),
    }
}
