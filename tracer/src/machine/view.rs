//! What programs see of the computer that runs the machine.

use std::path::PathBuf;

use crate::error::TraceError;
use crate::fs::sysfs;
use crate::launch::root;
use crate::machine::api::Machine;

impl Machine {
    /// Omits the names with this prefix from listings of `dir`, named as programs see it. Use this
    /// for files that the caller creates there at nondeterministic times.
    pub fn hide_entries(&mut self, dir: PathBuf, prefix: &str) {
        self.kernel.hidden.push((dir, prefix.to_owned()));
    }

    /// Starts the stack of each new program at the same address, as long as its arguments and
    /// environment take less than 50 KiB.
    pub fn align_stacks(&mut self) {
        self.kernel.aligns_stacks = true;
    }

    /// Hides this computer's mount table, cgroups and `/sys`, which runtimes read when they start.
    /// Programs inherit no other descriptors than their standard streams, and no ignored signals, and
    /// get a fixed `RLIMIT_NOFILE`. A program that reads other changing state of
    /// the kernel, or lists `/tmp`, gets a caveat. Call this before starting any program.
    pub fn hide_computer(&mut self) {
        self.kernel.hides_computer = true;
    }

    /// Lets programs inherit this process's descriptors, despite [`Machine::hide_computer`].
    pub fn pass_descriptors(&mut self) {
        self.kernel.passes_descriptors = true;
    }

    /// The directory that stands for `/sys`. It is written on first use.
    pub(super) fn fixed_sys(&self) -> Result<PathBuf, TraceError> {
        let sys = self.folder.join(root::SYSFS);
        if !sys.exists() {
            let written = sysfs::write(&sys, self.kernel.scheduler.processors());
            written.map_err(|error| TraceError::own("write /sys", &error))?;
        }
        Ok(sys)
    }
}
