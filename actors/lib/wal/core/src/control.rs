//! Reads the output of `LC_ALL=C pg_controldata`, and the file `postmaster.pid`.

use crate::Obstacle;
use crate::geometry::Geometry;
use jaco_postgres::control::PROGRAM;
use jaco_postgres::pid_file::{self, Line};
use jaco_postgres::version;
use std::str::FromStr;

const SEGMENT_LABEL: &str = "Bytes per WAL segment";

/// Returns the geometry of the WAL, if a recovery can repeat all changes from it.
pub(crate) fn geometry(output: &str) -> Result<Geometry, Obstacle> {
    // The program prints the values of a torn or foreign file too, after a warning.
    if output.to_ascii_lowercase().contains("warning") {
        return Err(Obstacle::Failed("`pg_controldata` has printed a warning".to_owned()));
    }
    if !version::is_supported_control(value::<u32>(output, "pg_control version number")?) {
        return Err(Obstacle::UnknownVersion);
    }
    let state: String = value(output, "Database cluster state")?;
    if state != "in production" {
        return Err(Obstacle::NotInProduction(state));
    }
    match value::<String>(output, "wal_level setting")?.as_str() {
        "replica" | "logical" => {}
        "minimal" => return Err(Obstacle::MinimalLevel),
        _ => return Err(Obstacle::UnknownOutput("wal_level setting")),
    }
    let geometry = Geometry {
        system: value(output, "Database system identifier")?,
        timeline: value(output, "Latest checkpoint's TimeLineID")?,
        page_bytes: value(output, "WAL block size")?,
        segment_bytes: value(output, SEGMENT_LABEL)?,
    };
    if !geometry.is_valid() {
        return Err(Obstacle::UnknownOutput(SEGMENT_LABEL));
    }
    Ok(geometry)
}

fn value<T: FromStr>(output: &str, label: &'static str) -> Result<T, Obstacle> {
    let text = output.lines().find_map(|line| line.strip_prefix(label)?.strip_prefix(':'));
    text.and_then(|text| text.trim().parse().ok()).ok_or(Obstacle::UnknownOutput(label))
}

/// The process, the data directory and the time of the start of a server.
pub(crate) type Run = [String; 3];

/// The file `postmaster.pid`.
#[derive(Debug)]
pub(crate) struct PidFile {
    pub(crate) run: Run,
    /// Until the server is ready, `pg_control` may still describe the run before.
    pub(crate) is_ready: bool,
}

impl PidFile {
    pub(crate) fn parse(bytes: &[u8]) -> Option<PidFile> {
        let text = str::from_utf8(bytes).ok()?;
        let line = |line| pid_file::line(text, line).map(str::to_owned);
        let run = [line(Line::Pid)?, line(Line::DataDirectory)?, line(Line::StartTime)?];
        Some(PidFile { run, is_ready: pid_file::is_ready(text) })
    }

    /// Returns the data directory, as a path in the replica.
    pub(crate) fn directory(&self) -> &str {
        &self.run[1]
    }
}

/// Returns the path of `pg_controldata` beside the program that `postmaster.opts` names.
pub(crate) fn program_beside_server(options: &[u8]) -> Option<String> {
    let line = str::from_utf8(options).ok()?.lines().next()?;
    let server = line.split_once(" \"").map_or(line, |(server, _)| server);
    let (directory, _) = server.rsplit_once('/')?;
    directory.starts_with('/').then(|| format!("{directory}/{PROGRAM}"))
}
