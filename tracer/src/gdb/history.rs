//! Positions in a run, and the search for the previous hit.
//!
//! There is no instruction counter. Instead, the scheduler's events divide a run into *ticks*, in
//! each of which at most one thread executes. A position is a tick, and the sequence of traps that
//! leads there from the tick's start. A replay reaches it by arming those traps one after another.

use super::watchpoints::{Access, Watch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Trap {
    Breakpoint(u64),
    Watch(Watch),
    /// A single step of the thread with this number.
    Step(u32),
}

/// A ptrace stop that may complete a trap.
#[derive(Clone, Debug, Default)]
pub(super) struct Event {
    /// The instruction that the thread is about to execute; `None` within a syscall.
    pub(super) ip: Option<u64>,
    /// The thread's number, if it has completed a requested step.
    pub(super) stepped: Option<u32>,
    pub(super) accesses: Vec<Access>,
}

impl Event {
    /// The traps that stop here. The first is one that was armed.
    fn traps(&self) -> impl Iterator<Item = Trap> {
        let fired = self.accesses.iter().filter(|it| !it.is_by_syscall);
        let step = self.stepped.map(Trap::Step).into_iter();
        step.chain(fired.map(|it| Trap::Watch(it.watch))).chain(self.ip.map(Trap::Breakpoint))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) tick: u64,
    pub(super) path: Vec<Trap>,
    /// If there are any, the position is just before these accesses, at which the path ends.
    pub(super) undone: Vec<Access>,
}

impl Position {
    pub(super) fn start_of(tick: u64) -> Position {
        Position { tick, ..Position::default() }
    }

    pub(super) fn advance(&mut self, event: &Event) {
        self.path.extend(event.traps().next());
    }

    /// Moves forward to `later`, in time that is proportional to the distance.
    fn move_to(&mut self, later: &Position, undone: Vec<Access>) {
        if self.tick != later.tick {
            *self = Position::start_of(later.tick);
        }
        self.path.extend_from_slice(&later.path[self.path.len()..]);
        self.undone = undone;
    }
}

/// A replay to a position, which finds the last hit before it on the way.
#[derive(Debug)]
pub(super) struct Seek {
    pub(super) to: Position,
    /// The number of traps of the path that were hit.
    passed: usize,
    pub(super) last_hit: Option<Position>,
}

impl Seek {
    pub(super) fn new(to: Position) -> Seek {
        Seek { to, passed: 0, last_hit: None }
    }

    /// The trap that must be armed besides the user's.
    pub(super) fn trap(&self, tick: u64) -> Option<Trap> {
        self.to.path.get(self.passed).copied().filter(|_| tick == self.to.tick)
    }

    /// Whether no event can lead to the position any more.
    pub(super) fn is_over(&self, tick: u64) -> bool {
        tick > self.to.tick || tick == self.to.tick && self.to.path.is_empty()
    }

    /// Notes an event at `here`, with its hits of the user's watchpoints and breakpoints. Returns
    /// whether that is the position.
    pub(super) fn arrives(
        &mut self,
        here: &Position,
        event: &Event,
        accesses: Vec<Access>,
        is_at_breakpoint: bool,
    ) -> bool {
        let is_on_path = event.traps().any(|it| Some(it) == self.trap(here.tick));
        self.passed += usize::from(is_on_path);
        let has_arrived = is_on_path && self.passed == self.to.path.len();

        // An access belongs to the previous instruction, and so precedes a breakpoint at this one.
        let is_access_earlier = !has_arrived || self.to.undone.is_empty();
        if is_at_breakpoint && !has_arrived {
            self.last_hit.get_or_insert_default().move_to(here, Vec::new());
        } else if !accesses.is_empty() && is_access_earlier {
            self.last_hit.get_or_insert_default().move_to(here, accesses);
        }
        has_arrived
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Random;

    const WATCH: Watch =
        Watch { host: 0, owner: None, address: 8, alias: 8, bytes: 8, includes_reads: false };
    const ACCESS: Access = Access { watch: WATCH, old_value: [0; 8], is_by_syscall: false };

    struct Instruction {
        tick: u64,
        ip: u64,
        follows_write: bool,
    }

    /// Executes up to an instruction, and returns the event if a trap stops there.
    fn execute(next: &Instruction, armed: &[Trap], here: &mut Position) -> Option<Event> {
        if here.tick != next.tick {
            *here = Position::start_of(next.tick);
        }
        let is_written = next.follows_write && armed.contains(&Trap::Watch(WATCH));
        let event = Event {
            ip: Some(next.ip),
            stepped: armed.contains(&Trap::Step(0)).then_some(0),
            accesses: Vec::from_iter(is_written.then_some(ACCESS)),
        };
        event.traps().find(|it| armed.contains(it))?;
        here.advance(&event);
        Some(event)
    }

    /// Replays with a breakpoint at 0 and the watchpoint. Returns the index of the arrival.
    fn replay(program: &[Instruction], seek: &mut Seek) -> usize {
        let mut here = Position::default();
        let arrives = |next: &Instruction| {
            let users = [Trap::Breakpoint(0), Trap::Watch(WATCH)].into_iter();
            let armed = Vec::from_iter(users.chain(seek.trap(next.tick)));
            execute(next, &armed, &mut here)
                .is_some_and(|it| seek.arrives(&here, &it, it.accesses.clone(), next.ip == 0))
        };
        program.iter().position(arrives).expect("the position is reached")
    }

    #[test]
    fn going_back_from_any_stop_visits_every_earlier_hit_in_order() {
        for seed in 0..300 {
            let mut random = Random::new(seed);
            let program = Vec::from_iter((0..80).map(|at| Instruction {
                tick: at / 25,
                ip: random.below(5) as u64,
                follows_write: random.below(5) == 0,
            }));

            // The user changes the trap at each stop.
            let traps =
                [Trap::Step(0), Trap::Watch(WATCH), Trap::Breakpoint(0), Trap::Breakpoint(1)];
            let (mut trap, mut here, mut stops) = (traps[0], Position::default(), Vec::new());
            for (at, next) in program.iter().enumerate() {
                if execute(next, &[trap], &mut here).is_some() {
                    stops.push((at, here.clone()));
                    trap = traps[random.below(traps.len())];
                }
            }
            let (end, position) = stops.swap_remove(random.below(stops.len()));

            let mut seek = Seek::new(position);
            assert_eq!(replay(&program, &mut seek), end, "seed {seed}");
            for (at, next) in program[..=end].iter().enumerate().rev() {
                let breakpoint = (next.ip == 0 && at < end).then_some(false);
                for is_write in breakpoint.into_iter().chain(next.follows_write.then_some(true)) {
                    seek = Seek::new(seek.last_hit.expect("an earlier hit"));
                    assert_eq!(!seek.to.undone.is_empty(), is_write, "seed {seed}");
                    assert_eq!(replay(&program, &mut seek), at, "seed {seed}");
                }
            }
            assert_eq!(seek.last_hit, None, "seed {seed}");
        }
    }
}
