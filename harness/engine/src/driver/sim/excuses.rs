//! Records which output of a node follows an injected storage fault.
//!
//! A correct node may panic or fail an assertion after an I/O error or on a corrupt file. That
//! range of its output is *excused*: it is listed in the manifest's `suppressed_output`, and the
//! judge does not count its alarms or failed assertions as violations. The range ends when the node has
//! recovered or is restarted.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};

use protocol::NodeId;
use results::assertions::{library_file, sdk_files};
use results::suppressed_output::SuppressedOutput;

use super::damage;
use super::state::{Excuses, Sim};

impl Excuses {
    /// Whether the node's log may mention an injected error.
    pub fn concern(&self, node: &NodeId) -> bool {
        self.granted.iter().any(|it| it.node == *node)
    }

    /// Excuses no further incarnation if all files in `dir` are as before the corruption. A node
    /// that has changed any of them may have copied the damage.
    pub fn end_if_intact(&mut self, node: &NodeId, dir: &Path) {
        if let Some(&Some(intact)) = self.corrupt.get(node)
            && damage::digest_all(dir).is_ok_and(|found| found == intact)
        {
            self.corrupt.remove(node);
        }
    }
}

impl<T> Sim<T> {
    /// Records the current end of a node's output. Called before a start or a disk fault.
    pub(super) fn mark_output(&mut self, node: &NodeId, incarnation: u32) {
        let mark = self.end_of_output(node, incarnation);
        let log = mark.log_from;
        self.excuses.marks.insert(node.clone(), mark);
        let last = self.excuses.granted.iter_mut().rfind(|it| it.node == *node);
        if let Some(last) = last.filter(|it| it.incarnation < incarnation && it.log_to.is_none()) {
            last.log_to = Some(log);
            self.save_excuses();
        }
        if self.excuses.corrupt.contains_key(node) {
            self.excuse(node, incarnation);
        }
    }

    fn end_of_output(&self, node: &NodeId, incarnation: u32) -> SuppressedOutput {
        let run = &self.launcher.run_dir;
        let log = run.node_log(node).metadata().map_or(0, |it| it.len());
        let sdk = sdk_files(&run.node_dir(node), incarnation).map(count_records);
        let library_from = count_records(library_file(&run.node_dir(node), incarnation));
        SuppressedOutput {
            library_from,
            ..SuppressedOutput::new(node.clone(), incarnation, log, sdk)
        }
    }

    /// Excuses no further output of an incarnation that has recovered.
    pub(super) fn end_excuse(&mut self, node: &NodeId, incarnation: u32) {
        let end = self.end_of_output(node, incarnation);
        let open = self.excuses.granted.iter_mut().find(|it| is_open(it, node, incarnation));
        if let Some(open) = open.filter(|_| !self.excuses.corrupt.contains_key(node)) {
            open.log_to = Some(end.log_from);
            open.records_to = Some([end.sdk_from[0], end.sdk_from[1], end.library_from]);
            self.save_excuses();
        }
    }

    /// Excuses an incarnation's output since its latest mark.
    pub(super) fn excuse(&mut self, node: &NodeId, incarnation: u32) {
        let Excuses { marks, granted, .. } = &mut self.excuses;
        if !granted.iter().any(|it| is_open(it, node, incarnation)) {
            granted.extend(marks.get(node).cloned());
            self.save_excuses();
        }
    }

    fn save_excuses(&mut self) {
        let granted = self.excuses.granted.clone();
        self.records
            .write(|recorder| recorder.update(|manifest| manifest.suppressed_output = granted));
    }
}

fn is_open(output: &SuppressedOutput, node: &NodeId, incarnation: u32) -> bool {
    output.node == *node && output.incarnation == incarnation && output.records_to.is_none()
}

fn count_records(path: PathBuf) -> usize {
    let Ok(file) = File::open(path) else { return 0 };
    let lines = BufReader::new(file).split(b'\n').map_while(Result::ok);
    lines.filter(|line| !line.trim_ascii().is_empty()).count()
}

#[cfg(test)]
mod tests {
    use cluster::nemesis::{Damage, DamageKind};

    use super::*;

    #[test]
    fn a_corruption_excuses_nothing_once_it_is_undone() {
        for has_copied in [false, true] {
            let (dir, node) = (tempfile::tempdir().unwrap(), NodeId::new("n1"));
            let dir = dir.path();
            std::fs::write(dir.join("log"), "entries").unwrap();
            let mut excuses = Excuses::default();
            excuses.corrupt.insert(node.clone(), damage::digest_all(dir).ok());

            let flip = Damage { kind: DamageKind::Flip, place: 0 };
            let (undo, _) = damage::apply(dir, flip).unwrap().unwrap();
            if has_copied {
                std::fs::copy(dir.join("log"), dir.join("snapshot")).unwrap();
            }
            damage::repair(&undo).unwrap();

            excuses.end_if_intact(&node, dir);
            assert_eq!(excuses.corrupt.contains_key(&node), has_copied);
        }
    }
}
