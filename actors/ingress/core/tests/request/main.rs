//! Tests of per-request decisions, mostly against simple reference models.

mod choose;
mod guards;
mod labels;
mod limits;
mod matching;
mod names;
mod support;
