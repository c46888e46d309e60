//! New major versions of PostgreSQL: refusals, layouts, faults in each phase, and a real site.

#![expect(clippy::print_stdout, reason = "the tests report the outcome of each case")]

mod cases;
mod faults;
mod gitea;
mod layouts;
mod refusals;
mod trial;
