//! Brings the SQLite index of runs up to date with the directories of runs and soaks.
//!
//! The update is incremental, because a folder may hold many runs: unchanged directories are
//! skipped, and a soak's log is read from the offset that the last update reached.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::mpsc::sync_channel;

use rayon::prelude::*;
use rusqlite::{Statement, Transaction, params};
use rustc_hash::{FxHashMap, FxHashSet};

use super::Progress;
use super::sources::{Row, Source, seed_value};

/// Runs per batch. A batch is read in parallel.
const BATCH_RUNS: usize = 256;
/// Batches of [`BATCH_RUNS`] runs that may be read ahead of the writer.
const AHEAD: usize = 4;

/// The indexed state of a source.
struct Known {
    number: i64,
    stamp: String,
    /// The offset up to which a soak's log is indexed.
    read: u64,
}

/// Writes into the tables.
struct Writer<'a> {
    add_run: Statement<'a>,
    add_source: Statement<'a>,
    forget_runs: Statement<'a>,
    forget_source: Statement<'a>,
    /// The id of the next new source.
    next: i64,
}

/// Indexes new sources and removes vanished ones. Returns the errors of unreadable sources.
pub fn update_sources(
    db: &Transaction<'_>,
    sources: &[Source],
    progress: &Progress,
) -> rusqlite::Result<Vec<String>> {
    let known: FxHashMap<String, Known> = db
        .prepare("SELECT path, number, stamp, read FROM sources")?
        .query_map([], |row| {
            let read = row.get::<_, i64>(3)?.max(0) as u64;
            Ok((row.get(0)?, Known { number: row.get(1)?, stamp: row.get(2)?, read }))
        })?
        .collect::<Result<_, _>>()?;

    let mut writer = Writer::new(db, known.values().map(|it| it.number).max())?;
    let current: FxHashSet<&str> = sources.iter().map(|source| source.name.as_str()).collect();
    for (_, gone) in known.iter().filter(|(path, _)| !current.contains(path.as_str())) {
        writer.forget(gone.number)?;
    }

    let (mut runs, mut soaks) = (Vec::new(), Vec::new());
    for source in sources {
        let known = known.get(&source.name);
        let unchanged = known
            .filter(|it| it.stamp == source.stamp && (!source.is_soak() || source.holds(it.read)));
        match (unchanged, known) {
            (Some(known), _) if source.is_soak() && source.has_more(known.read) => {
                soaks.push((source, Some(known)));
                continue;
            }
            (Some(_), _) => continue,
            (None, Some(known)) => writer.forget(known.number)?,
            (None, None) => {}
        }
        match source.is_soak() {
            true => soaks.push((source, None)),
            false => runs.push(source),
        }
    }

    progress.read.store(0, Ordering::Relaxed);
    progress.all.store(runs.len() + soaks.len(), Ordering::Relaxed);
    let mut problems = Vec::new();
    for (source, known) in soaks {
        problems.extend(writer.add_soak(source, known)?);
        progress.read.fetch_add(1, Ordering::Relaxed);
    }
    add_runs(&mut writer, &runs, progress, &mut problems)?;
    Ok(problems)
}

/// Writes rows while later runs are still being read.
fn add_runs(
    writer: &mut Writer<'_>,
    runs: &[&Source],
    progress: &Progress,
    problems: &mut Vec<String>,
) -> rusqlite::Result<()> {
    std::thread::scope(|scope| {
        let (send, read) = sync_channel(AHEAD);
        scope.spawn(move || {
            for batch in runs.chunks(BATCH_RUNS) {
                let rows: Vec<_> = batch.par_iter().map(|source| source.run()).collect();
                if send.send(rows).is_err() {
                    return;
                }
            }
        });
        // Returning drops the receiver, which stops the reading thread.
        for (source, row) in runs.iter().zip(read.into_iter().flatten()) {
            match row {
                Ok(row) => {
                    let number = writer.new_number();
                    writer.add_source(number, source, 0)?;
                    if let Some(row) = row {
                        writer.add_run(&row, number)?;
                    }
                }
                Err(why) => problems.push(why),
            }
            progress.read.fetch_add(1, Ordering::Relaxed);
        }
        Ok(())
    })
}

impl<'a> Writer<'a> {
    fn new(db: &'a Transaction<'_>, last: Option<i64>) -> rusqlite::Result<Writer<'a>> {
        Ok(Writer {
            add_run: db.prepare(
                "INSERT INTO runs VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, \
                 ?, ?, ?)",
            )?,
            add_source: db.prepare(
                "INSERT OR REPLACE INTO sources (number, path, stamp, read) VALUES (?, ?, ?, ?)",
            )?,
            forget_runs: db.prepare("DELETE FROM runs WHERE source = ?")?,
            forget_source: db.prepare("DELETE FROM sources WHERE number = ?")?,
            next: last.unwrap_or(0) + 1,
        })
    }

    fn forget(&mut self, number: i64) -> rusqlite::Result<()> {
        self.forget_runs.execute([number])?;
        self.forget_source.execute([number])?;
        Ok(())
    }

    fn new_number(&mut self) -> i64 {
        self.next += 1;
        self.next - 1
    }

    /// Adds a source, or updates its offset.
    fn add_source(&mut self, number: i64, source: &Source, read: u64) -> rusqlite::Result<()> {
        let read = i64::try_from(read).unwrap_or(i64::MAX);
        self.add_source.execute(params![number, source.name, source.stamp, read])?;
        Ok(())
    }

    /// Indexes the new runs in a soak's log. Returns the error if the soak is unreadable.
    fn add_soak(
        &mut self,
        source: &Source,
        known: Option<&Known>,
    ) -> rusqlite::Result<Option<String>> {
        let number = known.map_or_else(|| self.new_number(), |known| known.number);
        let mut failed = None;
        let read = source.soak(known.map_or(0, |known| known.read), |row| {
            if failed.is_none() {
                failed = self.add_run(&row, number).err();
            }
        });
        if let Some(error) = failed {
            return Err(error);
        }
        match read {
            Ok(read) => self.add_source(number, source, read).map(|()| None),
            Err(why) => self.forget(number).map(|()| Some(why)),
        }
    }

    fn add_run(&mut self, row: &Row, source: i64) -> rusqlite::Result<()> {
        self.add_run.execute(params![
            row.id,
            row.time,
            row.soak,
            row.number,
            row.cell,
            row.path,
            row.system,
            row.version,
            row.mode,
            row.nodes,
            row.workload,
            row.faults,
            row.bugs,
            seed_value(row.seed),
            row.verdict,
            row.violated,
            row.undecided,
            row.reason,
            i64::try_from(row.ok).unwrap_or(i64::MAX),
            row.p99_ms,
            row.outage_ms,
            row.ok_per_second,
            source,
            row.injected,
            row.signatures,
            row.is_repeatable,
        ])?;
        Ok(())
    }
}

/// Clears the paths of a soak's runs whose directories have been removed.
pub fn forget_removed(db: &Transaction<'_>, folder: &Path) -> rusqlite::Result<()> {
    let kept: Vec<(i64, String)> = db
        .prepare("SELECT rowid, path FROM runs WHERE path IS NOT NULL AND soak IS NOT NULL")?
        .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?
        .collect::<Result<_, _>>()?;
    let mut forget = db.prepare("UPDATE runs SET path = NULL WHERE rowid = ?")?;
    for (row, _) in kept.iter().filter(|(_, path)| !folder.join(path).exists()) {
        forget.execute([row])?;
    }
    Ok(())
}
