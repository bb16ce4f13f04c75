//! The sites of [rewritten classes](crate::jvm).

use std::path::Path;

use object::LittleEndian;
use object::read::elf::ProgramHeader as _;

use super::{Candidate, Elf, Kind, NoSites, Point, Scope};
use crate::jvm::library::{TABLE_SEGMENT, read_table};
use crate::jvm::{Position, Probe, sites_of};

/// `None` unless the file is the library of a copy.
pub(super) fn read_library(elf: &Elf<'_>) -> Option<Vec<Candidate>> {
    let mut segments = elf.elf_program_headers().iter();
    let table = segments.find(|it| it.p_type(LittleEndian).0 == TABLE_SEGMENT)?;
    let probes =
        read_table(table.data(LittleEndian, elf.data()).ok()?, table.p_offset(LittleEndian))?;
    Some(probes.into_iter().map(candidate).collect())
}

pub(super) fn read_classes(path: &Path, scope: &Scope) -> Result<Vec<Candidate>, NoSites> {
    Ok(sites_of(path, &scope.of_classes())?.into_iter().zip(0..).map(candidate).collect())
}

fn candidate((probe, offset): (Probe, u64)) -> Candidate {
    let package = probe.function.rsplit_once('/').map_or("", |it| it.0).replace('/', ".");
    Candidate {
        kind: match probe.position {
            Position::Entry => Kind::Entry,
            Position::Lock => Kind::Lock,
            Position::Unlock => Kind::Unlock,
        },
        function: probe.function.into(),
        package: package.into(),
        file: probe.file.into(),
        line: probe.line,
        bytes: probe.bytes,
        is_inlined: false,
        is_in_scope: true,
        point: Point { offset, is_preemptible: false },
    }
}
