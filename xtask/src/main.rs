//! Developer tasks of JACO: `cargo xtask <task>`, one file per task.
//!
//! It needs no tool that it could install, so it is the one thing that runs on a bare machine. It
//! links nothing of the product, so that it is built in seconds.

#![forbid(unsafe_code)]
#![expect(
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a command line tool's output is its product"
)]

mod background;
mod bench;
mod ci;
mod demo;
mod dist;
mod elf;
mod kernel;
mod lab;
mod parts;
mod run;
mod setup;
mod sim;
mod soak;
mod test;
mod tidy;

use std::process::ExitCode;

use anyhow::Result;
use argh::FromArgs;

/// Developer tasks of JACO.
#[derive(Debug, FromArgs)]
struct Args {
    #[argh(subcommand)]
    task: Task,
}

#[derive(Debug, FromArgs)]
#[argh(subcommand)]
enum Task {
    Bench(bench::Bench),
    Ci(ci::Ci),
    Demo(demo::Demo),
    Dist(dist::Dist),
    Lab(lab::Lab),
    Setup(setup::Setup),
    Sim(sim::Sim),
    Soak(soak::Soak),
    Test(test::Test),
    Tidy(tidy::Tidy),
}

fn main() -> ExitCode {
    let mut words = std::env::args_os().skip(1);
    if words.next().is_some_and(|word| word == "bench") {
        // They have options and a help of their own.
        return finish(bench::run(words));
    }
    finish(match argh::from_env::<Args>().task {
        Task::Bench(bench::Bench {}) => bench::run(words),
        Task::Ci(task) => task.run(),
        Task::Demo(task) => task.run(),
        Task::Dist(task) => task.run(),
        Task::Lab(task) => task.run(),
        Task::Setup(task) => task.run(),
        Task::Sim(task) => task.run(),
        Task::Soak(task) => task.run(),
        Task::Test(task) => task.run(),
        Task::Tidy(task) => task.run(),
    })
}

fn finish(outcome: Result<ExitCode>) -> ExitCode {
    // The causes on one line; a backtrace of this program would tell its user nothing.
    outcome.unwrap_or_else(|error| {
        eprintln!("error: {error:#}");
        ExitCode::FAILURE
    })
}
