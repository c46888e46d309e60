//! Leaves out the tests that this machine cannot run, so that none passes without having run.
//!
//! Continuous integration leaves out nothing, and fails instead.

use anyhow::Result;
use jaco_lab::{Release, has_micromamba};

use super::selection::{Scope, Selection};
use super::targets::Target;
use crate::preflight;

/// The reason in the attribute `ignore` of a test that runs a program of conda-forge.
const NEEDS_MICROMAMBA: &str = "needs micromamba";

/// Narrows the selection, and returns a text for each omission: the tests, the cause and the remedy.
pub(super) fn leave_out(
    selection: &mut Selection,
    scope: Scope,
    builds_releases: bool,
) -> Result<Vec<String>> {
    let mut omissions = Vec::new();
    // Another suite is asked for because of its labs, so it fails without them.
    if scope == Scope::Default {
        omissions.extend(leave_out_labs(selection));
    }
    omissions.extend(leave_out_conda_forge(selection));
    if !builds_releases {
        for release in selection.releases() {
            omissions.extend(leave_out_release(selection, release)?);
        }
    }
    Ok(omissions)
}

fn leave_out_labs(selection: &mut Selection) -> Option<String> {
    if !selection.needs_lab() {
        return None;
    }
    let obstacle = preflight::check().err()?;
    let names = selection.skip_where(Target::needs_lab_for);
    Some(format!("{}because {obstacle:#}\nThe other tests run without them.", listed(&names)))
}

fn leave_out_conda_forge(selection: &mut Selection) -> Option<String> {
    if has_micromamba() {
        return None;
    }
    let names =
        selection.skip_where(|_, test| test.ignore_reason.as_deref() == Some(NEEDS_MICROMAMBA));
    if names.is_empty() {
        return None;
    }
    Some(format!("{}because micromamba is not in PATH", listed(&names)))
}

/// Only the last release is built unasked, because each build takes many minutes.
fn leave_out_release(selection: &mut Selection, release: Release) -> Result<Option<String>> {
    if release.is_at_hand()? || (release == Release::LAST && release.is_in_history()) {
        return Ok(None);
    }
    let names = selection.skip_where(|_, test| test.name.contains(release.test_word));
    let remedy = if release.is_in_history() {
        "`cargo xtask test --releases` builds it"
    } else {
        "its build needs git and the whole history (`git fetch --unshallow`)"
    };
    Ok(Some(format!("{}because {} is not built; {remedy}", listed(&names), release.version)))
}

fn listed(names: &[String]) -> String {
    format!("Left out:\n    {}\n", names.join("\n    "))
}
