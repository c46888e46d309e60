//! The sample stacks of `xtask/bench/stacks`, and the images that they run.

use std::path::Path;

use anyhow::Result;
use jaco_lab::{ImageFiles, Lab, probe_binary};
use serde_json::json;

/// Holds a directory for each stack, and the peers' front.
pub(super) const DIRECTORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/stacks");

/// The label that containers inherit from a stack's own image. Its value is the image's tag.
pub(super) const VERSION_LABEL: &str = "sample.version";

/// The tags of a stack's own image, before and after the edit.
pub(super) const OLD: &str = "1";
pub(super) const NEW: &str = "2";
/// The tag of a version that the trial kills soon after its start.
pub(super) const FAILING: &str = "3";

/// JACO's second route to the site, which has `prefer_local`.
pub(super) const LOCAL_DOMAIN: &str = "local.test";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stack {
    Site,
    App,
    Services,
}

impl Stack {
    pub(super) fn name(self) -> &'static str {
        match self {
            Stack::Site => "site",
            Stack::App => "app",
            Stack::Services => "services",
        }
    }

    /// Returns the number of containers that run the stack's own image.
    pub(super) fn containers(self) -> usize {
        if self == Stack::Services { 30 } else { 3 }
    }

    /// Returns the number of containers that the edit replaces.
    pub(super) fn edited(self) -> usize {
        if self == Stack::Services { 1 } else { 3 }
    }

    /// Returns the domains of the front. The first one shows the edit.
    pub(super) fn domains(self) -> Vec<String> {
        match self {
            Stack::Site | Stack::App => vec!["web.test".to_owned()],
            Stack::Services => {
                (1..=self.containers()).map(|number| format!("s{number}.test")).collect()
            }
        }
    }

    /// Loads all images on all hosts. Each version puts `VERSION=<tag>` into its responses.
    pub(super) fn import_images(self, lab: &Lab) -> Result<()> {
        let haproxy = ImageFiles::program("haproxy", "haproxy")?.with_texts(&[]);
        lab.import_image_everywhere(&haproxy, &json!({}), "haproxy:lts")?;
        let (name, mut files, entrypoint) = match self {
            Stack::Site => {
                let nginx = ImageFiles::program("nginx", "nginx")?;
                ("site", nginx, &["nginx", "-g", "daemon off;"][..])
            }
            Stack::App => {
                lab.import_postgres()?;
                let mut python = ImageFiles::python()?;
                python.add(Path::new("orders.py"), &Path::new(DIRECTORY).join("app/orders.py"))?;
                ("app", python, &["python3", "/orders.py"][..])
            }
            Stack::Services => ("service", ImageFiles::default(), &["/probe"][..]),
        };
        // The health checks run it.
        files.add(Path::new("probe"), &probe_binary()?)?;
        let versions = if self == Stack::Services { &[OLD, NEW, FAILING][..] } else { &[OLD, NEW] };
        for version in versions {
            let variable = format!("PROBE_VERSION={version}");
            let page = format!("{variable}\n{}", "<p>A line of the page.</p>\n".repeat(150));
            let site = [("srv/index.html", &*page), ("var/lib/nginx/.keep", ""), ("run/.keep", "")];
            let texts = if self == Stack::Site { &site[..] } else { &[] };
            let config = json!({
                "Entrypoint": entrypoint,
                "Env": ["PATH=/usr/sbin:/usr/bin", "PYTHONPATH=/site", variable],
                "Labels": { VERSION_LABEL: version },
            });
            let files = files.clone().with_texts(texts);
            lab.import_image_everywhere(&files, &config, &format!("{name}:{version}"))?;
        }
        Ok(())
    }
}
