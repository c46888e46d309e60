//! Commands in containers: hooks, runs, and the sessions of users.

pub(crate) mod attach;
pub(crate) mod attached_run;
pub(crate) mod background_exec;
pub(crate) mod children_first;
pub(crate) mod command_output;
pub(crate) mod commands;
pub(crate) mod debug_container;
mod exec;
pub(crate) mod open_input;
pub(crate) mod run_log;
pub(crate) mod terminal;
pub(crate) mod waiting_shell;
