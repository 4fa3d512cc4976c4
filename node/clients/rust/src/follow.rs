//! A watch without an end, which outlasts outages.

use std::time::Duration;

use crate::{Bucket, Error, RawEntry};

/// The states of one key: see [`Bucket::follow`].
pub struct Follow {
    bucket: Bucket,
    key: String,
    /// What the next state must differ from. `None`: nothing was seen yet.
    after: Option<String>,
    on_error: Box<dyn FnMut(&Error) + Send>,
}

impl Bucket {
    /// Returns the state of a key now and after each change, forever.
    pub fn follow(&self, key: &str) -> Follow {
        let (bucket, key) = (self.clone(), key.to_owned());
        Follow { bucket, key, after: None, on_error: Box::new(|_| ()) }
    }
}

impl Follow {
    /// Begins with the first change that `context` does not cover.
    #[must_use]
    pub fn after(self, context: &str) -> Self {
        Self { after: (!context.is_empty()).then(|| context.to_owned()), ..self }
    }

    /// Reports each [`Error::Unavailable`] to `report`.
    #[must_use]
    pub fn on_error(self, report: impl FnMut(&Error) + Send + 'static) -> Self {
        Self { on_error: Box::new(report), ..self }
    }

    /// Waits for the next state, also through outages. It has no values if the key has none.
    /// Dropping the future loses no change.
    ///
    /// # Errors
    /// [`Error::Refused`].
    pub async fn next(&mut self) -> Result<RawEntry, Error> {
        loop {
            let found = match &self.after {
                Some(after) => self.bucket.watch(&self.key, after, Duration::MAX).await,
                None => self.bucket.get_raw(&self.key).await.map(Some),
            };
            match found {
                Ok(Some(found)) => {
                    // The context of a tombstone cannot be covered once that is collected.
                    let after = if found.values.is_empty() { "" } else { &found.context };
                    self.after = Some(after.to_owned());
                    return Ok(found);
                }
                Ok(None) => {}
                Err(error @ Error::Unavailable { .. }) => {
                    (self.on_error)(&error);
                    tokio::time::sleep(starling_lease::PAUSE).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
