//! The power-loss model on real files.

use std::collections::BTreeSet;
use std::fs::File;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt as _;

use super::directory::{Change, DirEntry, inode_of};
use super::disk::{Barrier, Disk};
use super::file::{Edit, WHOLE};
use super::loss::PowerLoss;
use crate::limits::MAPPED_BYTES_MAX;
use crate::random::Random;

/// A disk with one durable, empty file.
struct Scene {
    dir: tempfile::TempDir,
    file: File,
    fd: OwnedFd,
    disk: Disk,
}

impl Scene {
    fn new(is_posix: bool) -> Scene {
        let dir = tempfile::tempdir().unwrap();
        let file = File::create(dir.path().join("file")).unwrap();
        let disk = Disk::new(&[File::open(dir.path()).unwrap().into()], Vec::new(), is_posix);
        Scene { fd: file.try_clone().unwrap().into(), dir, file, disk }
    }

    fn write(&mut self, bytes: Range<u64>, value: u8) {
        self.disk.before(&self.fd, Edit::Write(bytes.clone())).unwrap();
        self.file.write_all_at(&vec![value; bytes.clone().count()], bytes.start).unwrap();
    }

    fn truncate(&mut self, size: u64) {
        self.disk.before(&self.fd, Edit::Truncate(size)).unwrap();
        self.file.set_len(size).unwrap();
    }

    fn begin(&mut self, bytes: Range<u64>) -> Barrier {
        self.disk.begin_sync(Some(vec![(inode_of(&self.fd).unwrap(), bytes)]), true).unwrap()
    }

    fn sync(&mut self, bytes: Range<u64>) {
        let barrier = self.begin(bytes);
        self.disk.finish_sync(barrier);
    }

    fn fail_sync(&mut self, in_flight: Vec<Barrier>) {
        self.disk.drop_dirty(inode_of(&self.fd).unwrap(), in_flight);
    }

    fn read(&self) -> Vec<u8> {
        std::fs::read(self.dir.path().join("file")).unwrap()
    }

    fn crash(&mut self, seed: u64) -> PowerLoss {
        self.disk.roll_back(&mut Random::new(seed)).unwrap()
    }
}

/// The first bytes of all pages after each possible crash, from two durable pages of ones.
fn outcomes(act: impl Fn(&mut Scene)) -> Vec<Vec<u8>> {
    let outcome = |seed| {
        let mut scene = Scene::new(false);
        scene.write(0..8_192, 1);
        scene.sync(WHOLE);
        act(&mut scene);
        scene.crash(seed);
        scene.read().into_iter().step_by(4_096).collect()
    };
    (0..100).map(outcome).collect::<BTreeSet<_>>().into_iter().collect()
}

#[test]
#[ignore = "second tier"]
fn every_sector_has_a_version_since_the_start_of_the_last_sync() {
    for seed in 0..2_000 {
        let (mut scene, mut random) = (Scene::new(false), Random::new(seed));
        let (mut states, mut durable, mut pending) = (vec![Vec::new()], 0, None);
        let mut is_mapped = false;
        for value in 1..12 {
            let start = random.below(10_000) as u64;
            match random.below(10) {
                0 | 1 => scene.truncate(start),
                2..5 => match pending.take() {
                    None => pending = Some((scene.begin(WHOLE), states.len() - 1)),
                    Some((barrier, state)) => {
                        scene.disk.finish_sync(barrier);
                        durable = state;
                    }
                },
                5 => {
                    scene.disk.before_map(&scene.fd, true).unwrap();
                    is_mapped = true;
                }
                6 if is_mapped && start < scene.read().len() as u64 => {
                    scene.file.write_all_at(&[value], start).unwrap();
                }
                _ => scene.write(start..start + 1 + random.below(5_000) as u64, value),
            }
            states.push(scene.read());
        }
        let (loss, after, states) = (scene.crash(seed), scene.read(), &mut states[durable..]);
        assert!(loss.not_covered.is_empty() && !loss.needs_posix, "seed {seed}");
        assert_eq!(loss.files.is_empty(), states.last() == Some(&after), "seed {seed}");
        assert!(states.iter().any(|it| it.len() <= after.len()), "seed {seed}");
        assert!(states.iter().any(|it| it.len() >= after.len()), "seed {seed}");
        states.iter_mut().for_each(|it| it.resize(after.len(), 0));
        for (at, sector) in after.chunks(512).enumerate() {
            assert!(states.iter().any(|it| it[at * 512..].starts_with(sector)), "seed {seed}");
        }
    }
}

#[test]
fn an_overwrite_tears_in_any_order() {
    assert_eq!(outcomes(|it| it.write(0..8_192, 2)), [[1, 1], [1, 2], [2, 1], [2, 2]]);
}

#[test]
fn a_truncation_is_atomic() {
    assert_eq!(outcomes(|it| it.truncate(0)), [vec![], vec![1, 1]]);
}

#[test]
fn a_sync_covers_only_its_range_and_earlier_writes() {
    let ranged = outcomes(|it| {
        it.write(0..8_192, 2);
        it.sync(0..1);
    });
    let overtaken = outcomes(|it| {
        it.write(0..1, 2);
        let barrier = it.begin(WHOLE);
        it.write(4_096..4_097, 2);
        it.disk.finish_sync(barrier);
    });
    assert_eq!([ranged, overtaken], [[[2, 1], [2, 2]]; 2]);
}

#[test]
fn dropped_pages_persist_only_if_written_again() {
    let found = outcomes(|it| {
        it.write(0..8_192, 2);
        it.fail_sync(Vec::new());
        assert_eq!(it.read(), [2; 8_192]);
        it.write(8_000..8_001, 3);
        it.sync(WHOLE);
    });
    assert_eq!(found, [[1, 2]]);
}

#[test]
fn a_failed_sync_drops_only_what_no_sync_in_flight_covers() {
    let found = outcomes(|it| {
        it.write(0..1, 2);
        let barrier = it.begin(WHOLE);
        it.write(0..8_192, 3);
        it.fail_sync(vec![barrier.clone()]);
        it.disk.finish_sync(barrier);
    });
    assert_eq!(found, [[2, 1]]);
}

#[test]
fn an_identical_store_after_a_failed_sync_persists() {
    for is_mapped_before in [true, false] {
        let found = outcomes(|it| {
            it.disk.before_map(&it.fd, is_mapped_before).unwrap();
            it.write(0..1, 2);
            it.fail_sync(Vec::new());
            it.disk.before_map(&it.fd, true).unwrap();
            it.file.write_all_at(&[2], 0).unwrap();
            it.sync(WHOLE);
        });
        assert_eq!(found, [[2, 1]]);
    }
}

#[test]
fn allocated_zeros_do_not_count_towards_the_mapping_limit() {
    for value in [0, 1] {
        let mut scene = Scene::new(false);
        scene.file.write_all_at(&vec![value; MAPPED_BYTES_MAX as usize + 1], 0).unwrap();
        scene.disk.before_map(&scene.fd, true).unwrap();
        assert_eq!(scene.crash(0).not_covered.len(), usize::from(value));
    }
}

#[test]
fn lost_ranges_have_exact_ends() {
    let (mut scene, ranges) = (Scene::new(false), [481..510, 2_000..5_000, 7_000..7_001]);
    scene.write(0..8_192, 1);
    scene.sync(WHOLE);
    ranges.iter().for_each(|bytes| scene.write(bytes.clone(), 2));
    scene.fail_sync(Vec::new());
    assert_eq!(scene.crash(0).files[0].ranges, ranges);
}

#[test]
fn an_untraced_change_leaves_the_file_intact() {
    for seed in 0..10 {
        let mut scene = Scene::new(false);
        scene.write(0..1, 1);
        scene.file.write_all_at(&[2], 1).unwrap();
        assert_eq!((scene.crash(seed).not_covered.len(), scene.read()), (1, vec![1, 2]));
    }
}

#[test]
fn only_posix_needs_a_sync_of_the_directory() {
    for (is_posix, syncs_dir) in [(false, false), (true, false), (true, true)] {
        let is_lost = |seed| {
            let mut scene = Scene::new(is_posix);
            let (root, link) = (File::open("/").unwrap().into(), scene.dir.path().join("link"));
            let change = Change::create(DirEntry::find(&root, &link).unwrap()).unwrap().unwrap();
            std::fs::hard_link(scene.dir.path().join("file"), &link).unwrap();
            scene.disk.record_entry_change(change);
            if syncs_dir {
                scene.fd = File::open(scene.dir.path()).unwrap().into();
            }
            scene.sync(WHOLE);
            assert_eq!(scene.crash(seed).needs_posix, !link.exists());
            !link.exists()
        };
        assert_eq!((0..30).any(is_lost), is_posix && !syncs_dir);
    }
}
