//! A copy of a build gets the same test, and what a system declares is used or listed as not covered.

use cluster::nemesis;
use cluster::system::{System, built_in_names};
use results::scenario::Mode;
use results::{PartialSettings, Settings};
use workloads::random::Stream;

use super::{toml_files, unbuilt};
use crate::run::{Prepared, resolve};

/// The built-in systems by name, and the files of the kits and examples.
fn systems() -> Vec<String> {
    let mut files = toml_files(&["node/kits", "docs/examples"]);
    files.retain(|(_, table)| table.contains_key("model") && table.contains_key("command"));
    let files = files.into_iter().map(|(path, _)| path.display().to_string());
    built_in_names().into_iter().map(str::to_owned).chain(files).collect()
}

/// Each system in each of its modes, with a drawn number of nodes.
fn scenarios() -> Vec<Settings> {
    let mut draw = Stream::new(1, "copies").at(0);
    let mut all = Vec::new();
    for system in systems() {
        for mode in [Mode::Tcp, Mode::Lockstep] {
            let nodes = *draw.pick(&[None, None, Some(1), Some(2), Some(4)]).unwrap();
            let (system, mode) = (Some(system.clone()), Some(mode));
            let usual = PartialSettings { system, mode, ..PartialSettings::default() };
            let sized = PartialSettings { nodes, ..usual.clone() };

            let candidates =
                [sized, usual].map(|it| Settings { binary: None, ..resolve(it).unwrap() });
            all.extend(candidates.into_iter().find(|it| unbuilt(it.clone()).is_ok()));
        }
    }
    assert!(all.len() > 2 * built_in_names().len(), "only {} are valid", all.len());
    all
}

/// The faults, actions, options and checks of a few seeds, and what a soak may vary.
fn test_of(prepared: &Prepared) -> String {
    let of_seed = |seed| {
        let kinds = Vec::from_iter(prepared.kinds(seed).into_iter().map(|it| it.name));
        let heuristics = prepared.heuristics_in_effect(seed);
        let rest = (prepared.options(seed), prepared.disk(seed), prepared.availability(seed));
        format!("{kinds:?} {heuristics:?} {rest:?} {:?}", prepared.untested_by(seed))
    };
    let System { alarms, observer, promises, env, .. } = &prepared.built.system;
    let search = prepared.open_profile(&[], false);
    format!(
        "{:#?}\n{search:?} {alarms:?} {observer:?} {promises:?} {:?}",
        [1, 2, 3].map(of_seed),
        env.keys()
    )
}

#[test]
fn an_action_that_test_commands_exclude_is_named() {
    let system = Some("etcd".to_owned());
    let scenario = PartialSettings {
        system,
        workload: Some("/bin/true".to_owned()),
        ..PartialSettings::default()
    };
    let untested = unbuilt(resolve(scenario).unwrap()).unwrap().untested().concat();
    assert!(untested.contains("action-downgrade"), "{untested}");
}

#[test]
#[ignore = "second tier"]
fn a_binary_gets_the_test_of_its_system_and_each_declared_fault_is_drawn_or_named() {
    for scenario in scenarios() {
        let own = unbuilt(scenario.clone()).unwrap();
        let name = format!("{} in {}", scenario.system, scenario.mode);

        let system = &own.built.system;
        let actions = system.action.keys().map(|it| format!("action-{it}"));
        let declared =
            nemesis::select(&Vec::from_iter(actions.chain(system.promises.faults.clone())));
        let selected = nemesis::select(&scenario.faults).unwrap();
        for kind in declared
            .unwrap()
            .into_iter()
            .filter(|it| selected.iter().any(|other| other.name == it.name))
        {
            let is_named =
                own.untested().iter().any(|it| it.split([' ', ',']).any(|it| it == kind.name));
            assert_ne!(own.draws(|it| it == kind.name), is_named, "{} of {name}", kind.name);
        }

        // The build is a program or a directory. Some systems need the key `binary` first.
        let with =
            |path: &str| unbuilt(Settings { binary: Some(path.to_owned()), ..scenario.clone() });
        match with("/bin/sh").or_else(|_| with("/bin")) {
            Ok(copy) => assert_eq!(test_of(&copy), test_of(&own), "{name}"),
            Err(why) => assert!(why.contains("set `binary`"), "{name}: {why}"),
        }
    }
}
