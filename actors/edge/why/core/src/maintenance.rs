//! The links of routes that show their maintenance page. That is on purpose, so they only warn.

use crate::chain::Chain;
use jaco_model::prose::list;
use jaco_model::spec::RouteSpec;

/// Adds a link for each route in maintenance, and returns the end of the summary.
pub(crate) fn links(chain: &mut Chain, routes: &[RouteSpec]) -> String {
    let mut addresses = Vec::new();
    for route in routes.iter().filter(|route| route.is_in_maintenance()) {
        let Some(page) = &route.options.maintenance else { continue };
        let address = format!("{}{}", route.domain, route.path);
        let exempt = if page.allow.is_empty() {
            String::new()
        } else {
            format!(", except those from {}", list(&page.allow))
        };
        let detail = format!(
            "visitors of {address} get the maintenance page with status {}{exempt}; an apply \
             without `maintenance` ends that",
            page.status
        );
        chain.add("maintenance", "state", Ok(detail));
        chain.warn_if(true);
        addresses.push(address);
    }
    if addresses.is_empty() {
        return String::new();
    }
    format!(", but visitors of {} get the maintenance page", list(&addresses))
}
