//! The sections of an ELF file, each read on demand. `ElfFile64::parse` reads the names of all
//! symbols, which may be tens of megabytes, and so is too slow for every program that a run starts.

use std::fs::File;

use object::elf::{FileHeader64, SectionHeader64, SectionType};
use object::read::elf::{FileHeader as _, SectionHeader as _, SectionTable, SymbolTable};
use object::{LittleEndian as LE, ReadCache};

type Data<'a> = &'a ReadCache<&'a File>;

pub(crate) struct Sections<'a> {
    table: SectionTable<'a, FileHeader64<LE>, Data<'a>>,
    data: Data<'a>,
}

impl<'a> Sections<'a> {
    pub(crate) fn parse(data: Data<'a>) -> Option<Sections<'a>> {
        let header = FileHeader64::<LE>::parse(data).ok()?;
        Some(Sections { table: header.sections(header.endian().ok()?, data).ok()?, data })
    }

    fn header(&self, name: &str) -> Option<&'a SectionHeader64<LE>> {
        Some(self.table.section_by_name(LE, name.as_bytes())?.1)
    }

    pub(crate) fn size(&self, name: &str) -> Option<u64> {
        Some(self.header(name)?.sh_size(LE))
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<&'a [u8]> {
        self.header(name)?.data(LE, self.data).ok()
    }

    pub(crate) fn symbols(
        &self,
        kind: SectionType,
    ) -> Option<SymbolTable<'a, FileHeader64<LE>, Data<'a>>> {
        self.table.symbols(LE, self.data, kind).ok()
    }

    pub(crate) fn are_of_go(&self) -> bool {
        [".go.buildinfo", ".gopclntab"].iter().any(|it| self.header(it).is_some())
    }
}
