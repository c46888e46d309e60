//! The parts of the command line that the crate `jaco-host` uses, beside those at the root.

pub mod addresses {
    pub use crate::output::addresses::print;
}

pub mod age_keys {
    pub use crate::project::age_keys::AgeKeys;
}

pub mod build {
    pub use crate::build::{Built, WhenMissing, all};
}

pub mod check {
    pub use crate::output::check::{Check, Grade, table};
}

pub mod client {
    pub use crate::connect::client::Client;
}

pub mod cluster_view {
    pub use crate::cluster_view::{
        confirm_loss_of_majority, majority_fault, own_node, restart_costs_majority, way_back,
    };
}

pub mod commit {
    pub use crate::project::commit::Commit;
}

pub mod contexts {
    pub use crate::connect::contexts::io_fault;
}

pub mod input_flags {
    pub use crate::project::input_flags::InputFlags;
}

pub mod log_stream {
    pub use crate::connect::log_stream::read;
}

pub mod manifest {
    pub use crate::project::manifest::{Checked, load_silently, load_valid};
}

pub mod notices {
    pub use crate::project::notices::Notices;
}

pub mod origin {
    pub use crate::project::origin::{in_repository, of};
}

pub mod output {
    pub use crate::output::{Table, eprint_line, list, notice, print, show};
}

pub mod progress {
    pub use crate::wait::progress::{parse_timeout, reach, wait_for};
}

pub mod prompt {
    pub use crate::output::prompt::{ask_to_remove, has_terminal};
}

pub mod provision {
    pub use crate::provision::{HostReport, OPEN_PORTS, TRIAL_CHECKS};
}

pub mod release {
    pub use crate::release::{Binary, PACKAGE_MARKER, Source, does_not_run, packaged_fault};
}

pub mod server {
    pub use crate::connect::server::Server;
}

pub mod ssh {
    pub use crate::connect::ssh::printable;
}

pub mod time {
    pub use crate::time::now;
}

pub mod upload {
    pub use crate::project::upload::{project, volume_choice};
}

pub mod verbs {
    pub use crate::verbs::file_fault;

    pub mod apply {
        pub use crate::verbs::deploy::apply::{confirm_routes, send};

        pub mod questions {
            pub use crate::verbs::deploy::apply::questions::route_risks;
        }
    }

    pub mod delete {
        pub use crate::verbs::deploy::delete::purge_query;
    }

    pub mod volume {
        pub mod login {
            pub use crate::verbs::data::volume::login::LoginFlags;
        }
    }
}

pub mod wait {
    pub use crate::wait::{Pace, Waiter};
}

pub mod work {
    pub use crate::output::work::{announce, not_removed_yet, preview};
}
