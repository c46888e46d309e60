//! `jaco validate`: checks the files; no daemon is required.

use crate::output::{Table, eprint_line, notice, print, show};
use crate::project::input_flags::{InputFlags, with_input_flags};
use crate::project::manifest::{Rules, check};
use crate::{Failure, Format, Globals, Outcome};
use argh::{ArgsInfo, FromArgs};
use jaco_manifest::{Field, Problem, Problems};
use jaco_model::Fault;
use serde::Serialize;

with_input_flags! {
    /// check a compose project for errors
    #[derive(Clone, Debug, FromArgs, ArgsInfo)]
    #[argh(subcommand, name = "validate")]
    pub(crate) struct Validate {
        /// a project directory, a compose file, a jaco.yaml, or - for standard input (default: .)
        #[argh(positional, arg_name = "PATH")]
        path: Option<String>,
    }
}

/// JSON output of `validate`.
#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
pub(crate) struct Report {
    valid: bool,
    errors: Vec<Fault>,
    warnings: Vec<Fault>,
    fields: Vec<FieldRow>,
    not_in_this_version: Vec<Fault>,
}

/// The treatment of one manifest field.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(serde::Deserialize))]
struct FieldRow {
    path: String,
    treatment: String,
    note: String,
    file: String,
    line: u32,
}

pub(crate) fn run(globals: &Globals, verb: Validate) -> Outcome {
    let flags = verb.input_flags(globals, verb.path.as_ref());
    let report = report(globals, &flags, &Rules::fetch(globals)?);
    if globals.output == Format::Table {
        print_report(globals, &report);
    } else {
        show(globals, &report, String::new);
    }
    if report.valid { Ok(()) } else { Err(Failure::Silent(1)) }
}

fn report(globals: &Globals, flags: &InputFlags, rules: &Rules) -> Report {
    let mut checked = match check(flags, rules) {
        Ok(checked) => checked,
        Err(problems) => {
            return Report {
                errors: problems.faults(),
                warnings: faults(&problems, &problems.warnings),
                ..Report::default()
            };
        }
    };
    for text in &checked.loaded.notices {
        notice(globals, &format!("notice: {text}"));
    }
    let problems = &mut checked.outcome.problems;
    if flags.strict {
        problems.errors.append(&mut problems.warnings);
        problems.finish();
    }
    let valid = problems.errors.is_empty();
    if valid && globals.output == Format::Table && !globals.quiet {
        // A compose file from standard input is listed as `-`.
        let files = checked.loaded.compose_files.iter().chain(&checked.loaded.overlay_file);
        for file in files {
            print(&format!("{}: ok\n", relative_path(&file.display().to_string())));
        }
    }
    let rows = checked.outcome.fields.iter().map(|field| row(problems, field));
    Report {
        valid,
        errors: problems.faults(),
        warnings: faults(problems, &problems.warnings),
        fields: rows.collect(),
        not_in_this_version: faults(problems, &checked.outcome.unimplemented),
    }
}

/// Makes a path relative to the working directory if it lies below it.
fn relative_path(path: &str) -> String {
    let here = std::env::current_dir().map(|dir| format!("{}/", dir.display()));
    let here = here.unwrap_or_default();
    path.strip_prefix(&here).unwrap_or(path).to_owned()
}

fn faults(problems: &Problems, list: &[Problem]) -> Vec<Fault> {
    list.iter().map(|problem| problem.fault(problems.file(problem.at.file))).collect()
}

fn row(problems: &Problems, field: &Field) -> FieldRow {
    FieldRow {
        path: field.path.clone(),
        treatment: field.treatment.as_str().to_owned(),
        note: field.note.to_owned(),
        file: problems.file(field.at.file).to_owned(),
        line: field.at.line,
    }
}

/// Prints errors and warnings as text, and with `-v` a table of all fields.
fn print_report(globals: &Globals, report: &Report) {
    for fault in &report.errors {
        eprint_line(&format!("error: {}", fault.message));
    }
    if !globals.quiet {
        for fault in &report.warnings {
            eprint_line(&format!("warning: {}", fault.message));
        }
        for fault in &report.not_in_this_version {
            eprint_line(&format!("not in this version: {}", fault.message));
        }
    }
    if globals.verbose {
        let table = Table::of(&report.fields)
            .column("LINE", |field| format!("{}:{}", field.file, field.line))
            .column("FIELD", |field| &field.path)
            .column("TREATMENT", |field| &field.treatment)
            .column("NOTE", |field| &field.note);
        print(&table.fit(globals.width()));
    }
}
