//! Labs of the installation, upgrade and removal of JACO, and of the reboots of its hosts.

mod cluster_reboot;
mod cluster_upgrade;
mod node_check;
mod provisioning;
mod self_upgrade;
mod uninstall;
mod upgrade;
mod user_namespace;
