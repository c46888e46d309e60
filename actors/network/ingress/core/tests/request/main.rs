//! Tests of per-request decisions, mostly against simple reference models.

mod guards;
mod labels;
mod limits;
mod load_balancer;
mod matching;
mod name_index;
mod planned_stops;
mod request_holds;
mod reserves;
mod route_watch;
mod support;
