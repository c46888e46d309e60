//! Images called `nginx:stable` and `postgres:15`, and one with Python, made from Debian's packages.

use crate::Cluster;
use anyhow::Result;
use jaco_lab::ImageFiles;
use serde_json::json;

const PYTHON_ENVIRONMENT: [&str; 2] = ["PATH=/usr/bin", "PYTHONPATH=/site"];

/// Imports nginx and PostgreSQL on every host.
pub fn import_stock_images(c: &Cluster) -> Result<()> {
    let nginx = ImageFiles::program("nginx", "nginx")?;
    let files = nginx.with_texts(&[("var/lib/nginx/.keep", ""), ("run/.keep", "")]);
    c.lab().import_image_everywhere(
        &files,
        &json!({ "Cmd": ["nginx", "-g", "daemon off;"] }),
        "nginx:stable",
    )?;
    c.lab().import_postgres()
}

/// Imports Python with Alembic on every host, in place of the image of `docs/examples/notes`.
pub fn import_python(c: &Cluster, tag: &str) -> Result<()> {
    let config = json!({ "Env": PYTHON_ENVIRONMENT });
    c.lab().import_image_everywhere(&ImageFiles::python()?.with_texts(&[]), &config, tag)
}

/// Like [`import_python`], with `script` as the entrypoint.
pub fn import_script(c: &Cluster, tag: &str, script: &str) -> Result<()> {
    let config = json!({ "Env": PYTHON_ENVIRONMENT, "Entrypoint": ["python3", "/main.py"] });
    c.lab().import_image_everywhere(
        &ImageFiles::python()?.with_texts(&[("main.py", script)]),
        &config,
        tag,
    )
}
