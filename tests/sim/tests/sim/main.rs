//! Seeds and stories that the simulator must pass, and bugs that it must find.

mod bugs;
mod cells;
mod entry;
mod seeds;
mod stalls;
mod unfit;
