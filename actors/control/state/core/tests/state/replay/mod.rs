//! Tests that the entries of each feature level below the floor keep the results that they had.

mod entities;
mod hashing;
mod rules;
mod tokens;
