//! `whitewater list`: prints the names that flags and scenarios accept, such as those of systems,
//! workloads, faults and seeded bugs, with a summary of each.

use checker::families::{self, Failures, Family, raft};
use checker::invariants::Invariant;
use clap::builder::ArgPredicate;
use clap::{Args, ValueEnum};
use cluster::nemesis;
use cluster::system::observer::Observers;
use cluster::system::{self, Options, Places, System};
use judge::CheckerChoice;
use protocol::describe::{Describe, NodeOption};
use results::exit_code;
use results::scenario::Mode;
use serde_json::{Value as Json, json};
use workloads::Description;
use workloads::catalogue::{CATALOGUE, Entry};

#[cfg(target_arch = "x86_64")]
use super::list_sites::rows as sites;
use super::verdict_text::text_of;
use super::{Format, help, output, usage_error};

/// Flags of `list`.
#[derive(Args)]
#[command(after_long_help = help::list(), arg_required_else_help = true)]
pub struct Arguments {
    /// What to list.
    #[arg(value_enum)]
    what: What,
    /// For sites: a part of the name, or FILE:LINE.
    pattern: Option<String>,
    /// The system whose bugs, options, invariants or sites are listed: a built-in name or the path of a system file.
    #[arg(long, default_value = "raft", default_value_if("binary", ArgPredicate::IsPresent, None))]
    #[arg(alias = "compose")]
    system: Option<String>,
    /// For sites: an executable or shared library to read instead of the system's.
    #[arg(long, value_name = "PATH")]
    binary: Option<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum What {
    /// Built-in systems, with their default versions, modes and checks.
    Systems,
    /// Client workloads.
    Workloads,
    /// Faults, with their groups and requirements.
    Faults,
    /// Named event triggers for faults.
    Moments,
    /// Protocol families, with their events and checks.
    Families,
    /// The invariants of a system's family, checked on traces.
    Invariants,
    /// Consistency models and checkers for histories.
    Models,
    /// Seeded bugs of a system.
    Bugs,
    /// Node options of a system.
    Options,
    /// Functions and lines of a system's binary, for stalls and triggers.
    Sites,
}

/// Prints the list and returns the exit code.
pub fn main(arguments: &Arguments) -> u8 {
    let (system, binary) = (arguments.system.as_deref(), arguments.binary.as_deref());
    let pattern = arguments.pattern.as_deref();
    if arguments.what != What::Sites && pattern.or(binary).is_some() {
        return usage_error(&"only `list sites` takes a pattern or --binary");
    }

    let name = system.unwrap_or_default();
    let rows = match arguments.what {
        What::Systems => systems(),
        What::Workloads => CATALOGUE.iter().map(workload).chain([api_workload()]).collect(),
        What::Faults => nemesis::all().iter().map(|it| fault(it, arguments.format)).collect(),
        What::Moments => nemesis::schedule::moments::all()
            .map(|moment| {
                let trigger = nemesis::schedule::moments::trigger_of(moment);
                json!({ "name": moment.name, "when": trigger, "summary": moment.summary })
            })
            .collect(),
        What::Families => families::ALL.iter().copied().map(family).collect(),
        What::Invariants => match System::load(name) {
            Ok(system) => invariants(system.family())
                .map(|(name, statement)| json!({ "name": name, "summary": statement }))
                .collect(),
            Err(error) => return usage_error(&error),
        },
        What::Models => CheckerChoice::all()
            .map(|model| json!({ "name": model.name(), "summary": model.summary() }))
            .collect(),
        What::Bugs | What::Options => match described(name) {
            Ok((_, describe)) if arguments.what == What::Bugs => {
                describe.map_or_default(|d| d.bugs).iter().map(|bug| json!(bug)).collect()
            }
            Ok((system, describe)) => options(&Options::of(&system, describe.as_ref())),
            Err(error) => return usage_error(&error),
        },
        What::Sites => match sites(system, binary, pattern.unwrap_or_default()) {
            Ok(rows) => rows,
            Err(error) => return usage_error(&error),
        },
    };

    match arguments.format {
        Format::Json => output::print_json(&rows),
        Format::Text if arguments.what == What::Sites => print_sites(&rows),
        Format::Text if arguments.what == What::Systems => {
            output::print_rows(&Vec::from_iter(rows.iter().map(system_cells)));
        }
        Format::Text if rows.is_empty() => {
            output::print_note(&format!("system {name} declares none"));
        }
        Format::Text => output::print_rows(&rows.iter().map(cells).collect::<Vec<_>>()),
    }
    exit_code::VALID
}

#[cfg(not(target_arch = "x86_64"))]
fn sites(_: Option<&str>, _: Option<&str>, _: &str) -> Result<Vec<Json>, String> {
    tracer::check_architecture().map(|()| Vec::new()).map_err(|error| error.to_string())
}

/// Prints one line for each site: the names are too long for columns.
fn print_sites(rows: &[Json]) {
    if rows.is_empty() {
        output::print_note(
            "no code location matches: a line may have no code, and code outside the server needs its \
             full name, or `include` in the system file's [sites]",
        );
    }
    for row in rows {
        let place = row["file"].as_str().map(|file| format!("  {file}:{}", row["line"]));
        output::print_line(super::text::plain(
            &(text_of(&row["name"]) + &place.unwrap_or_default()),
        ));
    }
}

/// The name and statement of each check of a family's traces.
fn invariants(family: &Family) -> impl Iterator<Item = (&'static str, &'static str)> {
    let of_raft = Invariant::ALL.into_iter().filter(move |_| *family == raft::FAMILY);
    let of_raft = of_raft.map(|invariant| (invariant.name(), invariant.statement()));
    of_raft.chain(family.properties().map(|property| (property.name, property.statement)))
}

fn fault(kind: &nemesis::FaultKind, format: Format) -> Json {
    let mut row = json!({
        "name": kind.name,
        "group": kind.group_name(),
        "needs": kind.needs.map(nemesis::Need::name),
        "breaks": kind.assumes.map(nemesis::Assumption::name),
        "summary": kind.summary,
    });

    // Most faults work everywhere, so the text names the exceptions.
    let lacking = system::Backend::ALL.into_iter().filter(|it| !kind.is_supported_by(*it));
    let lacking = Vec::from_iter(lacking.map(system::Backend::label));
    match format {
        Format::Json => row["backends"] = kind.backends().map(system::Backend::name).collect(),
        Format::Text if lacking.is_empty() => {}
        Format::Text => row["not in"] = lacking.into(),
    }
    row
}

fn family(family: &Family) -> Json {
    let events = Vec::from_iter(family.event_kinds().map(|kind| kind.name));
    json!({
        "name": family.name,
        "summary": family.summary,
        "failures": if family.failures == Failures::Byzantine { "Byzantine" } else { "crash" },
        "events": (*family != raft::FAMILY).then_some(events),
        "deciding_messages": family.deciding,
        "checks": Vec::from_iter(invariants(family).map(|check| check.0)),
    })
}

fn workload(entry: &Entry) -> Json {
    let Description { name, model, summary } = entry.description;
    json!({ "name": name, "model": model, "needs": entry.need.name(), "summary": summary })
}

fn api_workload() -> Json {
    json!({
        "name": system::api::WORKLOAD,
        "model": "none",
        "needs": "a table `[api]` in the system file",
        "summary": "the server's own commands, after which its nodes must agree",
    })
}

fn systems() -> Vec<Json> {
    let systems = system::built_in_names().into_iter().filter_map(|name| System::load(name).ok());
    let row = |system: System| {
        json!({
            "name": system.name,
            "checks": checks(&system),
            "version": system.version,
            "runs_in": usable_modes(&system),
            "family": system.model.family,
            "modes": system.modes,
            "tolerates": system.model.tolerates,
        })
    };
    systems.map(row).collect()
}

/// The values of `--mode`: those that the nodes implement, and lockstep under the tracer.
fn usable_modes(system: &System) -> Vec<String> {
    let is_usable = |mode: &&Mode| match system.backend(**mode).is_traced() {
        true => tracer::check_architecture().is_ok(),
        false => system.modes.contains(&mode.to_string()),
    };
    [Mode::Lockstep, Mode::Tcp, Mode::Stdio].iter().filter(is_usable).map(Mode::to_string).collect()
}

/// What a run of the system checks.
fn checks(system: &System) -> Vec<String> {
    let Observers { state_lines, decoder, .. } = &system.observer;
    let has_only_log_patterns = system.is_observed() && !state_lines && decoder.is_none();
    let of_traces = system.writes_traces(None).then(|| match system.family() {
        family if *family == raft::FAMILY && has_only_log_patterns => "elections".to_owned(),
        family => format!("{} invariants", family.name),
    });
    ["histories".to_owned()].into_iter().chain(of_traces).collect()
}

/// Omits the keys of the system file, which say what the nodes implement and not what a run can do.
fn system_cells(row: &Json) -> (Vec<String>, String) {
    let version = row["version"].as_str().unwrap_or_default().to_owned();
    (vec![text_of(&row["name"]), version, joined(&row["runs_in"])], joined(&row["checks"]))
}

fn joined(array: &Json) -> String {
    Vec::from_iter(array.as_array().into_iter().flatten().map(text_of)).join(", ")
}

fn options(options: &Options) -> Vec<Json> {
    let row = |(name, option): (&String, &NodeOption)| {
        let mut row = json!(option);
        row["name"] = json!(name);
        row
    };
    options.iter().map(row).collect()
}

/// Loads a system, and the output of its `describe` command.
fn described(name: &str) -> Result<(System, Option<Describe>), String> {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let system = System::load(name).map_err(|e| text(&e))?;
    let places = Places::of_this_binary().map_err(|e| text(&e))?;
    let places = places.of_system(name, &system).map_err(|e| text(&e))?;
    if !system.describe.is_empty() {
        system::build(&system, &places, &mut |_| ()).map_err(|e| text(&e))?;
    }
    let describe = system.describe(&places).map_err(|e| text(&e))?;
    Ok((system, describe))
}

/// A row's name, and a text made of its summary and its remaining fields.
fn cells(row: &Json) -> (Vec<String>, String) {
    let mut about = String::new();
    let mut facts: Vec<String> = Vec::new();
    for (name, value) in row.as_object().into_iter().flatten() {
        match (name.as_str(), value) {
            ("name", _) | (_, Json::Null) => {}
            ("summary", summary) => about = text_of(summary),
            (name, Json::Array(_)) => facts.push(format!("{name}: {}", joined(value))),
            (name, value) => facts.push(format!("{name}: {}", text_of(value))),
        }
    }
    let facts = facts.join("; ");
    let about = match (about.is_empty(), facts.is_empty()) {
        (true, _) => facts,
        (false, true) => about,
        (false, false) => format!("{about} ({facts})"),
    };
    (vec![text_of(&row["name"])], about)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_system_is_listed_with_its_usable_modes_and_checks() {
        let rows = systems();
        let row = |name: &str| rows.iter().find(|row| row["name"] == name).unwrap();
        let traced = if cfg!(target_arch = "x86_64") { "lockstep, tcp" } else { "tcp" };
        for (name, modes, checks) in [
            ("raft", "lockstep, tcp, stdio", "histories, raft invariants"),
            ("etcd", traced, "histories, raft invariants"),
            ("zookeeper", traced, "histories, zab invariants"),
            ("consul", traced, "histories, elections"),
            ("postgres", traced, "histories"),
        ] {
            let (cells, last) = system_cells(row(name));
            assert_eq!([&cells[2], &last], [modes, checks], "{name}");
        }

        let etcd = row("etcd");
        assert_eq!((&etcd["family"], &etcd["modes"]), (&json!("none"), &json!(["tcp"])));
    }

    #[test]
    fn a_row_is_its_name_its_summary_and_what_else_there_is() {
        let row = json!({ "needs": null, "group": "kill", "name": "kill-one", "summary": "kills" });
        assert_eq!(cells(&row), (vec!["kill-one".to_owned()], "kills (group: kill)".to_owned()));
        let row = json!({ "name": "raft", "modes": ["tcp", "stdio"] });
        assert_eq!(cells(&row).1, "modes: tcp, stdio");
    }
}
