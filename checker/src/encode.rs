//! Encodes the operations of one key as calls of a model.

use crate::history::{Operation, Outcome};
use crate::model::{Call, Effect, Model, ModelError};

/// Collects [`calls_of`].
///
/// # Errors
///
/// The first error of [`Model::encode`].
pub(crate) fn encode<M: Model>(
    operations: &[Operation],
    indexes: &[u32],
    model: &mut M,
) -> Result<Vec<Call<M::Op>>, ModelError> {
    let mut calls = Vec::with_capacity(indexes.len());
    // Internal iteration is faster than a `for` loop here, because it avoids moving each `Result`.
    calls_of(operations, indexes, model).try_for_each(|call| {
        calls.push(call?);
        Ok(())
    })?;
    Ok(calls)
}

/// Encodes one key's operations, omitting those that cannot matter. Positions are relative to the
/// first invocation; [`crate::history::History`] guarantees that they fit in 32 bits.
pub(crate) fn calls_of<'a, M: Model>(
    operations: &'a [Operation],
    indexes: &'a [u32],
    model: &'a mut M,
) -> impl Iterator<Item = Result<Call<M::Op>, ModelError>> + 'a {
    let base = indexes.first().map_or(0, |&first| operations[first as usize].invoked.position);
    indexes.iter().filter_map(move |&source| {
        let operation = &operations[source as usize];
        let op = match model.encode(operation) {
            Ok(op) => op?,
            Err(error) => return Some(Err(error)),
        };
        let required = !matches!(operation.outcome, Outcome::Unknown);
        if !required && model.effect(&op) == Effect::Observe {
            return None;
        }
        let until = match operation.completed {
            Some(point) if required => (point.position - base) as u32,
            _ => u32::MAX,
        };
        let invoked = (operation.invoked.position - base) as u32;
        Some(Ok(Call { op, invoked, until, required, source }))
    })
}
