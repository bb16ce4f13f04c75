//! Builds a [`Program`] from defaults.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use crate::process::program::Program;

/// The builder of [`Program::builder`].
#[derive(Debug)]
#[must_use]
pub struct ProgramBuilder(Program);

impl Program {
    /// Begins a program with this argv, in the current directory. Its environment is empty, and its
    /// standard streams are `/dev/null`.
    ///
    /// # Errors
    /// The current directory or `/dev/null` is inaccessible.
    pub fn builder(command: impl IntoIterator<Item: Into<String>>) -> io::Result<ProgramBuilder> {
        let null = || File::options().read(true).write(true).open("/dev/null").map(OwnedFd::from);
        Ok(ProgramBuilder(Program {
            command: command.into_iter().map(Into::into).collect(),
            environment: Default::default(),
            directory: std::env::current_dir()?,
            folders: Vec::new(),
            descriptors: [null()?, null()?, null()?],
            forgets: false,
            datagrams: false,
            printed: None,
        }))
    }
}

impl ProgramBuilder {
    /// Adds or replaces environment variables.
    pub fn envs<S: Into<String>>(mut self, variables: impl IntoIterator<Item = (S, S)>) -> Self {
        self.0.environment.extend(variables.into_iter().map(|it| (it.0.into(), it.1.into())));
        self
    }

    /// Sets the working directory, as the program sees it.
    pub fn current_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.0.directory = directory.into();
        self
    }

    /// Bind-mounts `source` at `target`, which must exist unless it is directly in `/`.
    pub fn mount(mut self, source: impl Into<PathBuf>, target: impl Into<PathBuf>) -> Self {
        self.0.folders.push((source.into(), target.into()));
        self
    }

    /// Sets stdin: a regular file, or a [`Machine::input_pipe`](crate::Machine::input_pipe).
    pub fn stdin(mut self, file: impl Into<OwnedFd>) -> Self {
        self.0.descriptors[0] = file.into();
        self
    }

    /// Sets stdout: a regular file, or a [`Machine::output_pipe`](crate::Machine::output_pipe).
    pub fn stdout(mut self, file: impl Into<OwnedFd>) -> Self {
        self.0.descriptors[1] = file.into();
        self
    }

    /// Sets stderr, like [`ProgramBuilder::stdout`].
    pub fn stderr(mut self, file: impl Into<OwnedFd>) -> Self {
        self.0.descriptors[2] = file.into();
        self
    }

    /// Returns the program. Its public fields hold the remaining settings.
    pub fn build(self) -> Program {
        self.0
    }
}
