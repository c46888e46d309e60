//! Labs of routes, ports, networks, DNS and the entry.

mod changes_under_load;
mod continuity;
mod database_ports;
mod dns;
mod entry;
mod hetzner;
mod ingress;
mod isolation;
mod multiple_networks;
mod planned_work;
mod proxy_labels;
mod shared_networks;
mod stored_sockets;
