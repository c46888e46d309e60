//! Keeps the services of disabled profiles from failing an apply.
//!
//! They are stored for `jaco run`, and so are held to the caller's rights like all others.

use jaco_endpoints::view::Warning;
use jaco_model::Fault;
use jaco_model::spec::DeploymentSpec;

/// Removes each disabled service that `check` refuses, and adds a warning for it.
pub(super) fn drop_refused(
    spec: &mut DeploymentSpec,
    warnings: &mut Vec<Warning>,
    check: &dyn Fn(&DeploymentSpec) -> Result<(), Fault>,
) {
    if spec.disabled.is_empty() || check(spec).is_ok() {
        return;
    }
    let names = Vec::from_iter(spec.disabled.keys().cloned());
    for name in &names {
        let mut alone = spec.clone();
        names.iter().filter(|it| *it != name).for_each(|it| alone.remove_disabled(it.as_str()));
        let Err(fault) = check(&alone) else { continue };
        spec.remove_disabled(name.as_str());
        let message = format!("services.{name} is not stored for `jaco run`: {}", fault.message);
        warnings.push(Fault { message, ..fault }.with("service", name));
    }
}
