//! The part of an image that decides where its containers keep data, and whether they can read it.

use crate::ServiceName;
use jaco_postgres::container::{DATA_VARIABLE, MAJOR_VARIABLE, c_library};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The places at which an image expects data.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ImageLayout {
    /// The paths of its `VOLUME` instructions.
    pub volumes: BTreeSet<String>,
    /// Its `PGDATA`, which has the major version from `postgres:18` on.
    pub pgdata: Option<String>,
    /// Its `PG_MAJOR`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub postgres_major: Option<String>,
    /// The C library of its PostgreSQL, such as `musl`, if its variables tell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub c_library: Option<String>,
}

impl ImageLayout {
    /// Reads the `Config` of an inspected image.
    pub fn of_config(config: &serde_json::Value) -> ImageLayout {
        let paths = config["Volumes"].as_object().into_iter().flat_map(|volumes| volumes.keys());
        let variable = |name: &str| {
            let mut lines = config["Env"].as_array().into_iter().flatten();
            let value = lines.find_map(|line| line.as_str()?.strip_prefix(name)?.strip_prefix('='));
            value.map(str::to_owned)
        };
        ImageLayout {
            volumes: paths.filter(|path| path.starts_with('/')).cloned().collect(),
            pgdata: variable(DATA_VARIABLE),
            postgres_major: variable(MAJOR_VARIABLE),
            c_library: c_library(variable),
        }
    }

    /// Describes the risk to a service's data if the image `next` has another C library.
    ///
    /// PostgreSQL sorts text with that library. An index that was built in another order misses rows,
    /// and lets duplicates into a unique column.
    pub fn collation_change(&self, next: &ImageLayout, service: &ServiceName) -> Option<String> {
        let (old, new) = self.c_library.as_ref().zip(next.c_library.as_ref())?;
        if old == new {
            return None;
        }
        Some(format!(
            "{service} goes from {old} to {new}, which may sort text differently; its indexes can \
             miss rows until you run `REINDEX DATABASE` in each database"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_layout_has_the_volumes_and_no_variable_but_those_of_postgres() {
        let config = json!({ "Volumes": { "/pg": {} }, "Env": ["OLD_PGDATA=/a", "PGDATA=/pg/18", "PG_MAJOR=18"] });
        let expected = ImageLayout {
            volumes: ["/pg".into()].into(),
            pgdata: Some("/pg/18".into()),
            postgres_major: Some("18".into()),
            c_library: None,
        };
        assert_eq!(ImageLayout::of_config(&config), expected);
        assert_eq!(ImageLayout::of_config(&json!({ "Volumes": null })), ImageLayout::default());
    }
}
