//! Symbol lookup in the vDSO's ELF image.

use nix::unistd::Pid;
use object::LittleEndian as LE;
use object::elf::{FileHeader64, SHT_DYNSYM, Sym64};
use object::read::elf::FileHeader as _;

use crate::tracee;

const IMAGE_BYTES_MAX: usize = 64 << 10;
const PAGE_BYTES: u64 = 4_096;

/// Copies the image from a tracee.
pub(crate) fn read_image(process: Pid, at: u64) -> Option<Vec<u8>> {
    let mut image = Vec::new();
    let mut page = [0; PAGE_BYTES as usize];
    while image.len() < IMAGE_BYTES_MAX
        && tracee::read_into(process, at + image.len() as u64, &mut page)
    {
        image.extend(page);
    }
    image.starts_with(b"\x7fELF").then_some(image)
}

/// The offset of a function in the image.
pub(crate) fn function(image: &[u8], name: &str) -> Option<u64> {
    Some(symbol(image, name)?.st_value.get(LE))
}

/// The offset of a symbol's `st_value` field in the image.
pub(crate) fn entry_of(image: &[u8], name: &str) -> Option<u64> {
    let value = &raw const symbol(image, name)?.st_value;
    Some((value.addr() - image.as_ptr().addr()) as u64)
}

fn symbol<'a>(image: &'a [u8], name: &str) -> Option<&'a Sym64<LE>> {
    let sections = FileHeader64::<LE>::parse(image).ok()?.sections(LE, image).ok()?;
    let symbols = sections.symbols(LE, image, SHT_DYNSYM).ok()?;
    symbols.iter().find(|symbol| symbols.symbol_name(LE, symbol) == Ok(name.as_bytes()))
}

/// The unused range between the section headers and the end of the last page.
pub(crate) fn padding(image: &[u8]) -> Option<std::ops::Range<u64>> {
    let header = FileHeader64::<LE>::parse(image).ok()?;
    let end = header.e_shoff(LE) + size_of_val(header.section_headers(LE, image).ok()?) as u64;
    let padding = end.next_multiple_of(64)..end.next_multiple_of(PAGE_BYTES);
    (padding.end <= image.len() as u64).then_some(padding)
}

#[cfg(test)]
mod tests {
    use nix::libc;

    use super::*;

    #[test]
    fn vdso_symbols_resolve() {
        if crate::testing::is_confined() {
            return;
        }
        let image_at = own_image();
        let image = read_image(Pid::this(), image_at).unwrap();
        for name in ["__vdso_clock_gettime", "__vdso_gettimeofday", "__vdso_time", "__vdso_getcpu"]
        {
            let at = function(&image, name).unwrap_or_else(|| panic!("{name}"));
            assert!(at > 0 && (at as usize) < image.len());
        }
        assert_eq!(function(&image, "__vdso_clock"), None);
    }

    fn own_image() -> u64 {
        // SAFETY: the call has no requirements.
        unsafe { libc::getauxval(libc::AT_SYSINFO_EHDR) }
    }
}
