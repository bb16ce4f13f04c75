//! Probes whether this host can run a program under the tracer, the ptrace supervisor that makes
//! unmodified binaries deterministic.

use std::fs::File;
use std::net::Ipv4Addr;
use std::path::Path;

/// Runs `program --version` under the tracer until it exits.
pub(super) fn probe(program: &Path) -> Result<String, String> {
    const SECOND: u64 = 1_000_000_000;
    let failed = |error: &dyn std::fmt::Display| error.to_string();
    let folder = tempfile::tempdir().map_err(|error| failed(&error))?;
    let address = Ipv4Addr::new(10, 77, 0, 1).into();
    let hosts = vec![tracer::Host { name: "n1".to_owned(), address }];
    let null = || File::options().read(true).write(true).open("/dev/null").map(Into::into);
    let descriptors = [null(), null(), null()].map(|null| null.map_err(|error| failed(&error)));
    let [input, output, errors] = descriptors;
    let mut machine =
        tracer::Machine::new(1, hosts, folder.path()).map_err(|error| failed(&error))?;
    let program = tracer::Program {
        command: vec![program.display().to_string(), "--version".to_owned()],
        environment: Default::default(),
        directory: "/".into(),
        folders: Vec::new(),
        descriptors: [input?, output?, errors?],
        forgets: false,
        datagrams: false,
        printed: None,
    };
    machine.start(0, program).map_err(|error| failed(&error))?;
    let outputs = machine.run(SECOND).map_err(|error| failed(&error))?;
    match outputs[..] {
        [tracer::Output::Exited(_, tracer::Exit::Code(0))] => {
            Ok(format!("traced a test process to its exit ({} system calls)", machine.calls()))
        }
        _ => Err("the test process did not exit cleanly".to_owned()),
    }
}
