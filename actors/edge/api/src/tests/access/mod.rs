//! Tests of callers and their rights.

mod guards;
mod matrix;
mod one_off_output;
mod reach;
mod tokens;
