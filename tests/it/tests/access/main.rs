//! Labs of callers: contexts, tokens, and what each may see and do.

mod contexts;
mod pipelines;
mod private_values;
mod reach;
mod tokens;
