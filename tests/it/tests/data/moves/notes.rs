//! A service with an anonymous volume and one that only its image declares, and a service whose
//! volume cannot move.

use std::fs;
use std::os::unix::fs::{MetadataExt, chown, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use jaco_it::data::moves::{EXTERNAL_VOLUME, nothing_is_left, pinned};
use jaco_it::{Cluster, Node, Stack, probe};
use serde_json::json;

use super::refused;

const IMAGE: &str = "notes:dev";
const VOLUMES: [&str; 2] = ["anonymous", "declared"];
const OWNER: u32 = 1234;

/// The deployment `notes`. Its services begin on the first node.
pub(crate) struct Notes(Stack);

impl Notes {
    pub(crate) fn deploy(c: &Cluster) -> Result<Notes> {
        let node = c.node(0);
        let config = json!({ "Entrypoint": ["/probe"], "Volumes": { "/declared": {} } });
        let files = [("probe".to_owned(), fs::read(c.probe())?)];
        c.lab().import_image_everywhere(&files, &config, IMAGE)?;
        node.host().run_docker(&["volume", "create", EXTERNAL_VOLUME])?;
        let services = json!({
            "app": probe(json!({ "image": IMAGE, "volumes": ["/anonymous"] })),
            "shelf": probe(json!({ "volumes": [format!("{EXTERNAL_VOLUME}:/books")] })),
        });
        let volumes = json!({ EXTERNAL_VOLUME: { "external": true } });
        let compose = json!({ "services": services, "volumes": volumes });
        let compose = pinned(compose, "shelf", node);
        let notes = Notes(Stack::new("notes", pinned(compose.clone(), "app", node))?);
        node.apply(&notes.0)?;
        node.redeploy(&notes.0, compose)?;
        let root = root_of_app(node)?;
        for volume in VOLUMES {
            fs::write(root.join(volume).join("note"), volume)?;
            chown(root.join(volume).join("note"), Some(OWNER), Some(OWNER))?;
            symlink("note", root.join(volume).join("link"))?;
        }
        Ok(notes)
    }

    /// Moves the service to the second node, and then replaces its container.
    pub(crate) fn move_with_unnamed_volumes(&self, c: &Cluster) -> Result<()> {
        let new = c.node(1);
        let error =
            refused(new, &["move", "notes/shelf", "--to", new.name()], "validation_failed")?;
        ensure!(error.to_string().contains(EXTERNAL_VOLUME), "{error:#}");
        new.ok(&["--yes", "move", "notes/app", "--to", new.name()])?;
        self.are_on(c, 1)?;
        new.ok(&["restart", "notes/app"])?;
        self.are_on(c, 1).context("after a restart")?;
        nothing_is_left(c)
    }

    /// Checks that the service runs on this node alone, with all its files.
    pub(crate) fn are_on(&self, c: &Cluster, node: usize) -> Result<()> {
        let running = c.nodes_running(self.0.name(), "app")?;
        ensure!(running == [node], "the service runs on the nodes {running:?}");
        let root = root_of_app(c.node(node))?;
        for volume in VOLUMES {
            let link = root.join(volume).join("link");
            ensure!(fs::read_link(&link).context(volume)? == Path::new("note"));
            ensure!(fs::read_to_string(&link)? == volume && fs::metadata(&link)?.uid() == OWNER);
        }
        Ok(())
    }
}

fn root_of_app(node: &Node) -> Result<PathBuf> {
    let containers = node.containers("notes")?;
    let app =
        containers.iter().find(|container| container.service == "app" && container.is_ready());
    Ok(node.process_directory(&app.context("the service does not run")?.id)?.join("root"))
}
