//! A search frontier saved between two checks of a key's buffer.
//!
//! Call indexes and interned values change between checks. So operations are saved as invocation
//! positions, and states as plain values.

use super::part::Part;
use crate::model::Call;
use crate::models::Lasting;
use crate::search::{Moment, Start, Way, is_single};
use crate::value::Value;

/// The frontier at a checkpoint.
#[derive(Clone, Debug)]
pub(super) struct Ways {
    /// The position of the checkpoint's completion.
    at: u64,
    ways: Vec<Past>,
}

#[derive(Clone, Debug)]
struct Past {
    state: Value,
    /// Retained operations that are placed.
    done: Vec<u64>,
    /// Retained operations that may have been placed with their effect hidden.
    unseen: Vec<u64>,
}

/// The state before the retained operations.
#[derive(Clone, Debug)]
pub(super) enum Begins {
    /// A single state, with no retained operation placed.
    With(Value),
    /// Several configurations, or one with placed operations.
    In(Ways),
}

impl Begins {
    /// Saves a checkpoint. `None` if one of its states cannot be expressed as a value.
    pub(super) fn at<M: Lasting>(
        moment: &Moment<M::State>,
        calls: &[Call<M::Op>],
        model: &M,
        part: &Part,
    ) -> Option<Begins> {
        let operation = |source: u32| &part.operations()[source as usize];
        let positions = |sources: &[u32]| -> Vec<u64> {
            sources.iter().map(|&source| operation(source).invoked.position).collect()
        };
        if let ([way], true) = (&moment.ways[..], is_single(&moment.ways)) {
            return model.as_initial(&way.state).map(Begins::With);
        }
        let past = |way: &Way<M::State>| {
            let state = model.as_initial(&way.state)?;
            Some(Past { state, done: positions(&way.done), unseen: positions(&way.unseen) })
        };
        let ways = moment.ways.iter().map(past).collect::<Option<Vec<Past>>>()?;
        let at = operation(calls[moment.call as usize].source).completed?.position;
        Some(Begins::In(Ways { at, ways }))
    }
}

impl Ways {
    pub(super) fn bytes(&self) -> u64 {
        let of_past = |past: &Past| size_of::<Past>() + 8 * (past.done.len() + past.unseen.len());
        self.ways.iter().map(|past| of_past(past) as u64 + past.state.heap_bytes()).sum()
    }

    /// Restores the frontier for a search of the buffered operations.
    pub(super) fn start<M: Lasting>(&self, model: &mut M, part: &Part) -> Start<M::State> {
        let source = |position: &u64| part.place_of(*position);
        let way = |past: &Past| Way {
            state: model.state_of(&past.state),
            done: past.done.iter().filter_map(source).collect(),
            unseen: past.unseen.iter().filter_map(source).collect(),
        };
        // At least 1, so that calls at relative position 0 count as already open.
        Start { at: part.number(self.at).max(1), ways: self.ways.iter().map(way).collect() }
    }

    /// Interns the values of all states. Call this before encoding the operations.
    pub(super) fn number_values<M: Lasting>(&self, model: &mut M) {
        self.ways.iter().for_each(|past| drop(model.state_of(&past.state)));
    }
}
