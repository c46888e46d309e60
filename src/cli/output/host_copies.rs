//! Names the copies that a switch has left beside host directories, often in the user's project.

use super::notice;
use crate::connect::client::Client;
use crate::{Format, Globals};
use jaco_endpoints::ListVolumes;
use jaco_endpoints::view::{CopyRole, VolumeView};
use jaco_model::data::DataSource;

/// Prints nothing if the list cannot be read, because the switch is done all the same.
pub(crate) fn announce(globals: &Globals, client: &Client, deployment: &str) {
    if globals.output != Format::Table {
        return;
    }
    let volumes = client.call_once(ListVolumes {}).unwrap_or_default();
    if let Some(text) = text(&volumes, deployment) {
        notice(globals, &text);
    }
}

fn text(volumes: &[VolumeView], deployment: &str) -> Option<String> {
    let copies = volumes.iter().filter(|volume| {
        volume.deployment == deployment
            && matches!(volume.role, CopyRole::Retired | CopyRole::Diverged)
            && DataSource::parse(&volume.name).is_directory()
    });
    let line =
        |copy: &VolumeView| Some(format!("\n  {} on {}", copy.location.as_ref()?, copy.host));
    let lines = String::from_iter(copies.filter_map(line));
    if lines.is_empty() {
        return None;
    }
    Some(format!("Earlier data is in these paths; keep them out of Git and of builds:{lines}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_earlier_copies_of_host_paths_are_named() {
        let copy = |name: &str, role| VolumeView {
            name: name.to_owned(),
            deployment: "blog".to_owned(),
            host: "a".to_owned(),
            location: Some(format!("{name}.c0")),
            role,
            ..VolumeView::default()
        };
        let volumes = [
            copy("/blog/data", CopyRole::Retired),
            copy("/blog/uploads", CopyRole::Standby),
            copy("jaco_blog_cache", CopyRole::Retired),
        ];
        assert!(text(&volumes, "blog").unwrap().ends_with("builds:\n  /blog/data.c0 on a"));
        assert_eq!(text(&volumes, "shop"), None);
    }
}
