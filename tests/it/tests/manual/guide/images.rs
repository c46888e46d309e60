//! Stand-ins for the guide's images, made from Debian's packages because a lab cannot pull.
//!
//! Each directory in `images` is one image. Its `root` has files of the image, and its `image.json`
//! has these keys:
//!
//! - `tags`: the names. Each gets an image with an ID of its own.
//! - `base`: `python`, `postgres`, or none.
//! - `programs`: the names of further programs, by their package.
//! - `config`: the configuration of an OCI image, in which `POSTGRES_BIN` stands for a directory.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use jaco_it::list;
use jaco_lab::applications::StockPostgres;
use jaco_lab::{ImageFiles, Lab};
use serde_json::Value;

use super::FILES;

/// Imports all images on every host.
pub(crate) fn import(lab: &Lab) -> Result<()> {
    for entry in fs::read_dir(Path::new(FILES).join("images"))? {
        let directory = entry?.path();
        import_one(lab, &directory).with_context(|| directory.display().to_string())?;
    }
    Ok(())
}

/// Imports nginx, and the two versions of PostgreSQL between which that page upgrades.
pub(crate) fn import_for_first_year(lab: &Lab) -> Result<()> {
    import_one(lab, &Path::new(FILES).join("images/nginx"))?;
    StockPostgres::V13.import(lab)?;
    StockPostgres::V18.import(lab)
}

fn import_one(lab: &Lab, directory: &Path) -> Result<()> {
    let mut image: Value = serde_json::from_slice(&fs::read(directory.join("image.json"))?)?;
    let mut config = image["config"].take();
    let mut files = ImageFiles::default();
    match image["base"].as_str() {
        Some("python") => files = ImageFiles::python()?,
        Some("postgres") => {
            let programs = files.add_postgres()?;
            config = config.to_string().replace("POSTGRES_BIN", &programs).parse()?;
        }
        Some(base) => bail!("no base is called {base}"),
        None => {}
    }
    files.add(Path::new("bin/sh"), Path::new("/bin/dash"))?;
    for (package, names) in image["programs"].as_object().context("no programs")? {
        for name in list(names)? {
            files.add_program(package, text(name)?)?;
        }
    }
    files.add(Path::new(""), &directory.join("root"))?;
    let files = files.with_texts(&[]);
    for tag in list(&image["tags"])? {
        config["Labels"]["tag"] = tag.clone();
        lab.import_image_everywhere(&files, &config, text(tag)?)?;
    }
    Ok(())
}

fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("{value} is no text"))
}
