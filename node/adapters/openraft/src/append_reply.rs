//! The wire format of `AppendResult`, which the 0.10 releases leave to the transport.

use openraft::raft::{AppendError, AppendResult, ConflictHint, StreamAppendResult};
use serde::{Deserialize, Serialize};

use crate::api::{LogId, Types};

#[derive(Serialize, Deserialize)]
pub struct AppendReply {
    result: StreamAppendResult<Types>,
    /// The conflict hint, which `StreamAppendResult` drops.
    hint: Option<Vec<LogId>>,
}

impl AppendReply {
    pub fn new(result: AppendResult<Types>) -> AppendReply {
        let hint = match &result {
            Err(AppendError::Conflict { hint: Some(hint), .. }) => Some(hint.log_ids.clone()),
            _ => None,
        };
        AppendReply { result: result.map_err(Into::into), hint }
    }

    pub fn is_success(&self) -> bool {
        self.result.is_ok()
    }

    pub fn into_result(self) -> AppendResult<Types> {
        let mut result = self.result.map_err(Into::into);
        if let Err(AppendError::Conflict { hint, .. }) = &mut result {
            *hint = self.hint.map(ConflictHint::new);
        }
        result
    }
}
