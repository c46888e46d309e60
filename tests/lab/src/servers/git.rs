//! Real git servers on an address of the machine, and work trees that push to them.

mod gitea;
mod repository;
mod server;
mod ssh_server;

pub use gitea::Gitea;
pub use repository::GitRepository;
pub use server::{GitBehaviour, GitServer};
pub use ssh_server::GitSshServer;
