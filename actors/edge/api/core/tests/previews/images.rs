//! Images with the layouts of the official ones.

use jaco_model::data::ImageLayout;
use jaco_model::{ErrorCode, Fault};

/// Any other image has no volumes.
pub(crate) fn layout(reference: &str) -> Result<ImageLayout, Fault> {
    let (volumes, pgdata): (&[&str], _) = match reference {
        "postgres:15" | "postgres:15.9" => {
            (&["/var/lib/postgresql/data"], Some("/var/lib/postgresql/data"))
        }
        "postgres:18" => (&["/var/lib/postgresql"], Some("/var/lib/postgresql/18/docker")),
        "postgres:19" => (&["/var/lib/postgresql"], Some("/var/lib/postgresql/19/docker")),
        "timescaledb-ha" => (&[], Some("/home/postgres/pgdata/data")),
        "redis:7" => (&["/data"], None),
        "redis:8" => (&["/data/"], None),
        "nested" => (&["/data/db"], None),
        "moved" => (&["/srv"], None),
        "unreadable" => return Err(Fault::new(ErrorCode::ImagePullFailed, "the registry is away")),
        _ => (&[], None),
    };
    let volumes = volumes.iter().map(|path| (*path).to_owned()).collect();
    Ok(ImageLayout { volumes, pgdata: pgdata.map(str::to_owned), ..ImageLayout::default() })
}
