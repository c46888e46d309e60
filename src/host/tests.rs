//! The compatibility test of the JSON that the verbs of a host print.

use crate::install::{Installed, Removed};
use crate::interface::check_part;
use crate::json_interface::{Fill, List, is_of_host};
use crate::verbs::configuration::Settings;
use crate::verbs::self_upgrade::Upgraded;

#[test]
fn json_fields_stay() {
    let mut list = List::default();
    list.printed("doctor --config", Fill::make::<Settings>);
    list.printed("install", Fill::make::<Installed>);
    list.printed("self-upgrade", Fill::make::<Upgraded>);
    list.printed("uninstall", Fill::make::<Removed>);
    list.printed("restore", Fill::make::<jaco_cluster_backup::Report>);
    check_part("json.txt", list.lines, is_of_host);
}
