//! Code coverage as a tree of packages, files and functions: a section of a run's page, and a
//! page of its own for a soak.

use maud::{Html, html};
use results::RunDir;
use results::code_coverage::{Binary, CodeCoverage, File, Report, Totals};

use crate::folder::document;
use crate::shown::Shown;

/// The page's file name in the directory of a soak or a merge.
pub const FILE_NAME: &str = "coverage.html";

/// Renders the page of a soak.
pub fn page(report: &Report) -> String {
    document(
        "Code coverage · whitewater",
        &html! { h1 { "Code coverage" } (content(report, true)) },
    )
}

/// Renders the section of a run, which is empty if the run recorded no coverage.
pub(crate) fn section(run: &RunDir) -> Html {
    let content = match CodeCoverage::read(run.path()).map(|coverage| coverage.report()) {
        Ok(None) => return html! {},
        Ok(Some(report)) => content(&report, false),
        Err(error) => html! { p .warning { (Shown(&error.to_string())) } },
    };
    html! { section #code-coverage { h2 { "Code coverage" } (content) } }
}

fn content(report: &Report, is_open: bool) -> Html {
    html! {
        @for remark in report.remarks() { p .warning { (Shown(&remark)) } }
        @for binary in &report.binaries {
            h3 { (Shown(&binary.headline())) }
            @if !binary.never_reached.is_empty() {
                details open[is_open] { summary { "Largest parts never reached" } (never_reached(binary)) }
            }
            details .coverage open[is_open] {
                summary { "Packages, files and functions, with the most unreached code first" }
                @for package in &binary.packages {
                    details open[binary.packages.len() == 1] {
                        (summary(package.title(), package.totals))
                        @for file in &package.files {
                            details { (summary(file.title(), file.totals)) (functions(file)) }
                        }
                    }
                }
                @if binary.omitted_files > 0 { p .hint { "Files not shown: " (binary.omitted_files) } }
            }
        }
    }
}

fn never_reached(binary: &Binary) -> Html {
    html! {
        table {
            thead { tr { th { "bytes" } th { "functions" } th { "kind" } th { "name" } } }
            @for part in &binary.never_reached {
                tr { td { (part.bytes) } td { (part.functions) } td { (part.kind) } td { code { (Shown(&part.name)) } } }
            }
        }
    }
}

fn summary(name: &str, totals: Totals) -> Html {
    html! {
        summary .unreached[totals.reached == 0] {
            meter value=(totals.reached) max=(totals.functions) {} " "
            code { (Shown(name)) } " "
            span .hint { (totals.text()) ", " (totals.unreached_bytes) " bytes never reached" }
        }
    }
}

fn functions(file: &File) -> Html {
    let omitted = file.totals.functions - file.listed.len() as u64;
    html! {
        table {
            thead { tr { th { "runs" } th { "bytes" } th { "line" } th { "function" } } }
            @for function in &file.listed {
                tr class=[(function.runs == 0).then_some("unreached")] {
                    td { @if function.runs == 0 { "never" } @else { (function.runs) } }
                    td { (function.bytes) }
                    td { @if function.line > 0 { (function.line) } }
                    td { (Shown(&function.name)) }
                }
            }
        }
        @if omitted > 0 { p .hint { "Functions not shown: " (omitted) } }
    }
}

#[cfg(test)]
mod tests {
    use results::code_coverage::Function;

    use super::*;

    #[test]
    fn a_run_has_a_section_only_if_it_has_coverage_and_names_stay_text() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 1).unwrap();
        assert_eq!(section(&run).into_string(), "");

        let name = "<script>\u{1b}";
        let mut coverage = CodeCoverage::default();
        let functions = [true, false].map(|it| Function::new(name, name, name, 7, 64, it));
        coverage.add_binary(name, functions.into());
        coverage.add_unsupported(name.to_owned());
        coverage.write(&run).unwrap();
        for text in [section(&run).into_string(), page(&coverage.report().unwrap())] {
            assert!(!text.contains("<script") && !text.contains('\u{1b}'), "{text}");
            assert!(text.contains("reached 1 of 2 functions (50 %) in 1 run"), "{text}");
            assert!(text.contains(r"never</td><td>64</td><td>7</td><td>&lt;script&gt;\u{1b}"));
        }

        std::fs::write(run.path().join(results::code_coverage::FILE_NAME), "damaged").unwrap();
        assert!(section(&run).into_string().contains("coverage.json.zst: cannot decompress"));
    }
}
