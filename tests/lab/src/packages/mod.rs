//! Programs from Debian, conda-forge and PyPI.

pub(crate) mod apt;
pub(crate) mod debian;
pub(crate) mod debian_suite;
pub(crate) mod python;
pub(crate) mod tools;
