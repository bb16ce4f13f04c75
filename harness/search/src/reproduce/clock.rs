//! Converts the times of a history to those of a scenario. It keeps the order of events, and not
//! their distances: long waits are cut short, and an election gets the time that the system needs.

use std::ops::Range;

use super::recording::Seconds;

/// How a scenario's times follow from the recorded ones.
#[derive(Clone, Copy)]
pub struct Pace {
    /// The factor on the time between two events.
    pub scale: f64,
    /// The longest time between two events, and the shortest time of an election.
    pub gap_max: Seconds,
    pub election_min: Seconds,
    /// The time of the first event, and the longest time from there to the last.
    pub delay: Seconds,
    pub length_max: Seconds,
}

#[derive(Clone, Copy)]
struct Point {
    recorded: Seconds,
    scripted: Seconds,
}

/// A monotonic function that is linear between events.
pub struct Clock {
    points: Vec<Point>,
}

impl Clock {
    /// There must be an event. Elections begin and end at events.
    pub fn new(mut events: Vec<Seconds>, elections: &[Range<Seconds>], pace: Pace) -> Clock {
        events.sort_by(f64::total_cmp);
        events.dedup();

        let mut last = Point { recorded: events[0], scripted: 0.0 };
        let mut clock = Clock { points: vec![last] };
        for &recorded in &events[1..] {
            let gap = ((recorded - last.recorded) * pace.scale).min(pace.gap_max);
            let ended = elections.iter().find(|it| it.end == recorded);
            let elected = ended.map_or(0.0, |it| clock.at(it.start) + pace.election_min);

            last = Point { recorded, scripted: (last.scripted + gap).max(elected) };
            clock.points.push(last);
        }

        let factor = (pace.length_max / last.scripted).min(1.0);
        for point in &mut clock.points {
            point.scripted = pace.delay + point.scripted * factor;
        }
        clock
    }

    /// The two events around a time, or twice the nearest one.
    fn around(&self, time: Seconds) -> (Point, Point) {
        let next = self.points.partition_point(|it| it.recorded <= time);
        (self.points[next.saturating_sub(1)], self.points[next.min(self.points.len() - 1)])
    }

    pub fn at(&self, time: Seconds) -> Seconds {
        let (before, after) = self.around(time);
        (before.scripted + (time - before.recorded) * self.slope(time)).min(after.scripted)
    }

    /// The seconds of the scenario for each recorded one, around a time.
    pub fn slope(&self, time: Seconds) -> f64 {
        let (before, after) = self.around(time);
        let distance = after.recorded - before.recorded;
        if distance > 0.0 { (after.scripted - before.scripted) / distance } else { 0.0 }
    }

    pub fn end(&self) -> Seconds {
        self.at(f64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    const PACE: Pace =
        Pace { scale: 0.5, gap_max: 2.0, election_min: 3.0, delay: 1.0, length_max: 100.0 };

    #[test]
    fn waits_are_cut_short_and_elections_get_their_time() {
        let clock = Clock::new(vec![10.0, 11.0, 70.0, 70.5, 71.0], &[70.0..71.0, 0.0..1.0], PACE);
        let times = [0.0, 10.5, 11.0, 70.0, 70.5, 71.0, 99.0].map(|it| clock.at(it));
        assert_eq!(times, [1.0, 1.25, 1.5, 3.5, 3.75, 6.5, 6.5]);
    }

    #[test]
    fn the_order_is_kept_within_the_longest_length() {
        for seed in 0..100 {
            let mut draw = Stream::new(seed, "clock").at(0);
            let events = Vec::from_iter((0..draw.range(1..200)).map(|_| draw.unit() * 500.0));
            let elections = Vec::from_iter(events.windows(2).map(|it| it[0]..it[1]));
            let clock = Clock::new(events, &elections, PACE);

            let times = Vec::from_iter((0..600).map(|it| clock.at(it.into())));
            assert!(times.is_sorted() && times[0] == 1.0 && clock.end() < 101.001, "{seed}");
        }
    }
}
