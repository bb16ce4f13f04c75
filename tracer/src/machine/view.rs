//! Configures what programs see of the computer that runs the machine.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::computer::{Computer, Use};
use crate::error::TraceError;
use crate::fs::lookups::Mounts;
use crate::fs::{etc, sysfs};
use crate::launch::root;
use crate::machine::api::Machine;
use crate::namespaces::rootfs::Rootfs;
use crate::process::program::Program;

impl Machine {
    /// Omits the names with this prefix from listings of `dir`, named as programs see it. Use this
    /// for files that the caller creates there at nondeterministic times.
    pub fn hide_entries(&mut self, dir: PathBuf, prefix: &str) {
        self.kernel.hidden.push((dir, prefix.to_owned()));
    }

    /// Lets programs inherit this process's descriptors. By default they get only their standard streams.
    pub fn pass_descriptors(&mut self) {
        self.kernel.view.passes_descriptors = true;
    }

    /// Shows programs this computer in place of the real one, with constant files in `/etc`, and records
    /// which files they use. Those without an image see `root` as `/`, and `mounts` in it. Call this
    /// before starting any program.
    #[doc(hidden)]
    pub fn show_computer(
        &mut self,
        computer: Computer,
        root: Option<PathBuf>,
        mounts: Vec<(PathBuf, PathBuf)>,
    ) -> std::io::Result<()> {
        let view = &mut self.kernel.view;
        view.mounts = [mounts, etc::write(&self.folder, &computer.nsswitch)?].concat();
        (view.computer, view.root) = (Some(computer), root);
        self.kernel.inodes.merge_devices();
        Ok(())
    }

    /// What programs have seen since [`Machine::show_computer`].
    #[doc(hidden)]
    pub fn seen_computer(&self) -> Option<(&Computer, &BTreeMap<PathBuf, Use>)> {
        Some((self.kernel.view.computer.as_ref()?, &self.kernel.view.lookups.files))
    }

    /// Where the files that a program sees come from.
    pub(super) fn mounts_of(&self, program: &Program, image: Option<&Rootfs>) -> Mounts {
        let root = image
            .map(|it| it.image.clone())
            .or(self.kernel.view.root.clone())
            .unwrap_or("/".into());
        let mut mounts =
            vec![(root.clone(), "/".into()), (self.folder.join(root::HOSTS), "/etc/hosts".into())];
        match image {
            Some(image) => {
                mounts.extend(image.mounts.iter().map(|it| (it.1.clone(), it.2.clone())))
            }
            None => mounts.extend(
                program.folders.iter().cloned().chain([(root.join("tmp"), root::REAL_TMP.into())]),
            ),
        }
        mounts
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
