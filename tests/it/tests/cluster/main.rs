//! Labs of nodes: their membership, loss and drain, and the backup and rescue of the cluster.

mod backups;
mod clock;
mod damaged_hosts;
mod docker_outage;
mod growing;
mod interruptions;
mod joining;
mod loss_policies;
mod maintenance;
mod node_loss;
mod panics;
mod partitions;
mod power_cuts;
mod random_kills;
mod reboot;
mod rekey;
mod rescue;
mod restarts;
mod retries;
mod three_nodes;
