//! A search frontier saved between two checks of a key's buffer.
//!
//! Call indexes and interned values change between checks. So operations are saved as invocation
//! positions, and states as plain values.

use super::buffer::Buffer;
use crate::model::Call;
use crate::models::Resumable;
use crate::search::{Checkpoint, Configuration, Start, is_single};
use crate::value::Value;

/// The frontier at a checkpoint.
#[derive(Clone, Debug)]
pub(super) struct SavedFrontier {
    /// The position of the checkpoint's completion.
    at: u64,
    configurations: Vec<SavedConfiguration>,
}

#[derive(Clone, Debug)]
struct SavedConfiguration {
    state: Value,
    /// Retained operations that are placed.
    done: Vec<u64>,
    /// Retained operations that may have been placed with their effect hidden.
    hidden: Vec<u64>,
}

/// The state before the retained operations.
#[derive(Clone, Debug)]
pub(super) enum SavedStart {
    /// A single state, with no retained operation placed.
    State(Value),
    /// Several configurations, or one with placed operations.
    Frontier(SavedFrontier),
}

impl SavedStart {
    /// Saves a checkpoint. `None` if one of its states cannot be expressed as a value.
    pub(super) fn at<M: Resumable>(
        checkpoint: &Checkpoint<M::State>,
        calls: &[Call<M::Op>],
        model: &M,
        buffer: &Buffer,
    ) -> Option<SavedStart> {
        let operation = |source: u32| &buffer.operations()[source as usize];
        let positions = |sources: &[u32]| -> Vec<u64> {
            sources.iter().map(|&source| operation(source).invoked.position).collect()
        };
        if let ([configuration], true) =
            (&checkpoint.configurations[..], is_single(&checkpoint.configurations))
        {
            return model.as_initial(&configuration.state).map(SavedStart::State);
        }
        let saved = |configuration: &Configuration<M::State>| {
            let state = model.as_initial(&configuration.state)?;
            Some(SavedConfiguration {
                state,
                done: positions(&configuration.done),
                hidden: positions(&configuration.hidden),
            })
        };
        let configurations = checkpoint
            .configurations
            .iter()
            .map(saved)
            .collect::<Option<Vec<SavedConfiguration>>>()?;
        let at = operation(calls[checkpoint.call as usize].source).completed?.position;
        Some(SavedStart::Frontier(SavedFrontier { at, configurations }))
    }
}

impl SavedFrontier {
    pub(super) fn bytes(&self) -> u64 {
        let size = |saved: &SavedConfiguration| {
            size_of::<SavedConfiguration>() + 8 * (saved.done.len() + saved.hidden.len())
        };
        self.configurations.iter().map(|saved| size(saved) as u64 + saved.state.heap_bytes()).sum()
    }

    /// Restores the frontier for a search of the buffered operations.
    pub(super) fn start<M: Resumable>(&self, model: &mut M, buffer: &Buffer) -> Start<M::State> {
        let source = |position: &u64| buffer.place_of(*position);
        let configuration = |saved: &SavedConfiguration| Configuration {
            state: model.state_of(&saved.state),
            done: saved.done.iter().filter_map(source).collect(),
            hidden: saved.hidden.iter().filter_map(source).collect(),
        };
        // At least 1, so that calls at relative position 0 count as already open.
        Start {
            at: buffer.number(self.at).max(1),
            configurations: self.configurations.iter().map(configuration).collect(),
        }
    }

    /// Interns the values of all states. Call this before encoding the operations.
    pub(super) fn intern_values<M: Resumable>(&self, model: &mut M) {
        self.configurations.iter().for_each(|saved| drop(model.state_of(&saved.state)));
    }
}
