//! The public interface for programs on the JVM.

use std::io;
use std::path::PathBuf;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::api::Machine;
use crate::jvm::copies::{COPIES, Copies};
use crate::kernel::view::Classes;
use crate::launch::spawn::block_spawns;
use crate::namespaces::rootfs::{Access, Rootfs};
use crate::origin::Runtime;
use crate::process::program::{ProcessId, Program};

impl Machine {
    /// Gives sites to the classes that JVMs load, by copies that are kept in `cache`. This changes the
    /// schedule of a seed. Call it after [`Machine::find_sites`], and before starting any program.
    ///
    /// # Errors
    /// The cache cannot be created.
    pub fn rewrite_classes(&mut self, cache: PathBuf) -> io::Result<()> {
        std::fs::create_dir_all(&cache)?;
        let copies = Copies { cache, selection: self.kernel.breakpoints.scope.of_classes() };
        let (jars, roots, with_base_archive) = Default::default();
        self.kernel.view.classes = Some(Classes { copies, jars, roots, with_base_archive });
        Ok(())
    }

    /// Lets a program see the copies, which are none of the files that its run depends on.
    pub(super) fn mount_copies(
        &self,
        program: &mut Program,
        image: Option<&Rootfs>,
    ) -> Option<Rootfs> {
        let mut image = image.cloned();
        if let Some(Classes { copies, .. }) = &self.kernel.view.classes {
            match &mut image {
                Some(image) => {
                    image.mounts.push((Access::ReadOnly, copies.cache.clone(), COPIES.into()))
                }
                None => program.folders.push((copies.cache.clone(), COPIES.into())),
            }
        }
        image
    }

    /// Whether a JVM has run on one of the hosts with sites.
    #[doc(hidden)]
    pub fn has_jvm(&self) -> bool {
        let mut processes =
            (0..self.kernel.breakpoints.hosts).flat_map(|it| self.kernel.processes.on_host(it));
        processes.any(|it| it.runtime == Runtime::Jvm)
    }

    /// The PIDs of a program's processes, in the caller's namespace.
    #[doc(hidden)]
    pub fn process_ids(&self, program: ProcessId) -> Vec<i32> {
        let live = self.kernel.processes.live(program).into_iter();
        live.map(|it| self.kernel.processes[it].id.as_raw()).collect()
    }

    /// Sends SIGQUIT to one of [`Machine::process_ids`], at which a JVM prints a thread dump.
    #[doc(hidden)]
    pub fn quit(&mut self, program: ProcessId, pid: i32) {
        let _guard = block_spawns();
        // Both fail only for a process that is gone, which the next run notices.
        let _ = kill(Pid::from_raw(pid), Signal::SIGQUIT);
        let _ = self.kernel.notice_signals(program);
    }
}
