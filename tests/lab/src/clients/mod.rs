//! Stand-ins for people: a browser, a terminal, a laptop and a site's visitor.

pub(crate) mod browser;
mod dialogue;
pub(crate) mod laptop;
pub(crate) mod tmux;
pub(crate) mod visitor;
