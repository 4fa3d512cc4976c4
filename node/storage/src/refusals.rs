//! Turns errors of the engine into the refusals that a replica responds with.

use starling_domain::refusal::Refusal;

use crate::{ReadError, ReserveError, WriteError};

impl From<ReadError> for Refusal {
    fn from(error: ReadError) -> Self {
        Self::Storage { reason: error.to_string() }
    }
}

impl From<WriteError> for Refusal {
    fn from(error: WriteError) -> Self {
        let reason = error.to_string();
        match error {
            WriteError::Overloaded { .. } | WriteError::HintsFull { .. } => Self::NoRoom { reason },
            WriteError::Stalled { .. }
            | WriteError::PendingFull { .. }
            | WriteError::WrittenSinceFull { .. }
            | WriteError::TooLarge { .. }
            | WriteError::Closed => Self::Storage { reason },
        }
    }
}

impl From<ReserveError> for Refusal {
    fn from(error: ReserveError) -> Self {
        Self::Storage { reason: format!("no write epoch could be reserved: {error}") }
    }
}
