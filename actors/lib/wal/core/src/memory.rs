//! A server and a store in memory, for tests and the simulator.

mod pieces;
pub(crate) mod server;
mod stream;

pub use pieces::MemoryPieces;
pub use server::{Server, names_in, recover};
pub use stream::MemoryStream;
