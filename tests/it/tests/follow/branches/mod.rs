//! `jaco follow` against real git servers: pushes, each state, the refusals, and lost leaders.

mod data;
mod leaders;
mod project;
mod pushes;
mod refusals;
mod states;
