//! `cargo xtask fuzz`: builds the targets of `fuzz/` with coverage and runs them under libFuzzer.
//!
//! The parsers have no unsafe code, so no sanitizer is needed and the stable compiler is enough.

use std::fs;
use std::path::Path;
use std::process::{Command, ExitCode};

use anyhow::{Context, Result, ensure};
use argh::FromArgs;

use crate::workspace::{cargo, root, source_files, step, target_dir};

const RUSTFLAGS: &str = "-Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=3 \
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters -Cllvm-args=-sanitizer-coverage-pc-table \
    -Cllvm-args=-sanitizer-coverage-trace-compares";

/// Fuzz the parsers that face the network or a user's files.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "fuzz",
    note = "An input that fails is saved in target/fuzz/runs; make it a unit test."
)]
pub(crate) struct Fuzz {
    /// seconds for each target (default 600)
    #[argh(option, default = "600")]
    seconds: u32,
    /// names of files in fuzz/src/bin (default: all)
    #[argh(positional)]
    targets: Vec<String>,
}

impl Fuzz {
    pub(crate) fn run(self) -> Result<ExitCode> {
        let (sources, output) = (root()?.join("fuzz"), target_dir()?.join("fuzz"));
        let files = source_files(&sources.join("src/bin"), &["rs"])?;
        let known: Vec<_> = files.iter().filter_map(|file| file.file_stem()?.to_str()).collect();
        let mut targets: Vec<_> = self.targets.iter().map(String::as_str).collect();
        for target in &targets {
            ensure!(known.contains(target), "no target {target}; there are {}", known.join(", "));
        }
        if targets.is_empty() {
            targets = known;
        }

        jaco_lab::ensure_programs(&[("g++", "g++")])?;
        // With a target, the flags do not reach build scripts.
        let triple = format!("{}-unknown-linux-gnu", std::env::consts::ARCH);
        let mut build = cargo(["build", "--manifest-path=fuzz/Cargo.toml", "--target", &triple])?;
        build.args(targets.iter().flat_map(|target| ["--bin", target]));
        step("build", build.env("RUSTFLAGS", RUSTFLAGS).env("CARGO_TARGET_DIR", &output))?;

        let mut failed = Vec::new();
        for target in targets {
            let program = output.join(&triple).join("debug").join(target);
            let seeds = sources.join("corpus").join(target);
            if !self.passes(&program, &seeds, &output.join("runs").join(target))? {
                failed.push(target);
            }
        }
        ensure!(failed.is_empty(), "found a defect in {}", failed.join(", "));
        Ok(ExitCode::SUCCESS)
    }

    /// Runs a target in `directory`, which keeps the corpus, the log and the inputs that fail.
    fn passes(&self, program: &Path, seeds: &Path, directory: &Path) -> Result<bool> {
        println!("==> {}", directory.display());
        fs::create_dir_all(directory.join("corpus"))?;
        let log = directory.join("log");
        let status = Command::new(program)
            .args([&format!("-max_total_time={}", self.seconds), "-timeout=30", "corpus"])
            .args(seeds.is_dir().then_some(seeds))
            .current_dir(directory)
            .stderr(fs::File::create(&log)?)
            .status()
            .with_context(|| format!("cannot start {}", program.display()))?;
        let text = String::from_utf8_lossy(&fs::read(log)?).into_owned();
        let lines: Vec<_> = text.lines().collect();
        let shown = if status.success() { 2 } else { 30 };
        lines.iter().skip(lines.len().saturating_sub(shown)).for_each(|line| println!("{line}"));
        Ok(status.success())
    }
}
