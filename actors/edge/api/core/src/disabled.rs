//! Keeps the services of disabled profiles from failing an apply.
//!
//! They are stored for `jaco run`, and so are subject to the caller's rights like all others.

use crate::decision::Findings;
use crate::warning_kind::WarningKind;
use jaco_model::Fault;
use jaco_model::spec::DeploymentSpec;

/// Removes each disabled service that `check` refuses, and adds a warning for it.
pub(crate) fn drop_refused(
    spec: &mut DeploymentSpec,
    findings: &mut Findings,
    check: &dyn Fn(&DeploymentSpec) -> Result<(), Fault>,
) {
    if spec.disabled.is_empty() || check(spec).is_ok() {
        return;
    }
    let names = Vec::from_iter(spec.disabled.keys().cloned());
    for name in &names {
        let mut alone = spec.clone();
        for other in names.iter().filter(|other| *other != name) {
            alone.remove_disabled(other.as_str());
        }
        let Err(fault) = check(&alone) else { continue };
        spec.remove_disabled(name.as_str());
        let message = format!("services.{name} is not stored for `jaco run`: {}", fault.message);
        findings.warn(WarningKind::Manifest, [Fault { message, ..fault }.with_service(name)]);
    }
}
