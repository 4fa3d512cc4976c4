//! A few futures of one request, side by side.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

/// Futures that run side by side. Each wake polls all of them, in order: cheap for the few that one
/// request has. `FuturesUnordered` allocates for each of them, and even if there are none.
#[derive(Debug)]
pub(super) struct Few<F>(Vec<F>);

impl<F> Default for Few<F> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<F> Few<F> {
    pub(super) fn push(&mut self, future: F) {
        self.0.push(future);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn iter(&self) -> std::slice::Iter<'_, F> {
        self.0.iter()
    }

    pub(super) fn iter_mut(&mut self) -> std::slice::IterMut<'_, F> {
        self.0.iter_mut()
    }
}

impl<F> FromIterator<F> for Few<F> {
    fn from_iter<I: IntoIterator<Item = F>>(futures: I) -> Self {
        Self(futures.into_iter().collect())
    }
}

impl<F: Future + Unpin> Few<F> {
    /// Waits for the next one that ends. `None`: all have ended.
    pub(super) async fn next(&mut self) -> Option<F::Output> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    /// [`next`](Self::next), as a poll.
    pub(super) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<F::Output>> {
        for (at, future) in self.0.iter_mut().enumerate() {
            if let Poll::Ready(output) = Pin::new(future).poll(cx) {
                self.0.remove(at);
                return Poll::Ready(Some(output));
            }
        }
        if self.0.is_empty() { Poll::Ready(None) } else { Poll::Pending }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn each_output_comes_once_and_as_soon_as_it_is_there() {
        let (first, waits_for_first) = oneshot::channel();
        let (second, waits_for_second) = oneshot::channel();
        let mut few: Few<_> = [waits_for_first, waits_for_second].into_iter().collect();
        assert_eq!(few.next().now_or_never(), None);
        second.send(2).unwrap();
        assert_eq!(few.next().now_or_never(), Some(Some(Ok(2))));
        assert_eq!(few.next().now_or_never(), None);
        first.send(1).unwrap();
        assert_eq!(few.next().now_or_never(), Some(Some(Ok(1))));
        assert!(few.is_empty());
        assert_eq!(few.next().now_or_never(), Some(None));
    }
}
