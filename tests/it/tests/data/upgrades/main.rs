//! New major versions of PostgreSQL: refusals, layouts, faults in each phase, and a real site.

mod carried;
mod cases;
mod faults;
mod gitea;
mod layouts;
mod refusals;
mod trial;
