//! The copies of one write that are on their way to the home replicas here.
//!
//! Nearly every copy is acked within some milliseconds. So each begins as one request and nothing
//! more. Only if that request fails or is slow, more is done for the copy, in a future of its own:
//! see [`copies`](super::copies).
//!
//! ```text
//! ask the node that holds the replica ──── ack ────▶ done
//!        │ not live, refused, lost, or no ack within `slow_ack`
//!        └──────▶ ask again, ask a fallback, keep a hint ────▶ done
//! ```

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use super::copies::{Copies, CopyOutcome};
use crate::domain::event;
use crate::domain::ring::{Home, NodeIndex, ReplicaId};
use crate::rpc::PendingReply;
use crate::rpc::message::Replicate;
use crate::runtime::{mutant, rare, time};
use crate::service::coordinator::few::Few;

/// A future that is large and seldom needed.
pub(super) type Rare<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The first request for a copy, and the node that was asked.
pub(super) type Asked = (NodeIndex, PendingReply<Replicate>);

/// The copies of one write that are on their way.
#[derive(Default)]
pub(super) struct Sending {
    copies: Few<OneCopy>,
    /// Ends when copies that were not acked until then are slow. `None`: that time has come.
    patience: Option<Rare<()>>,
}

/// One copy on its way.
struct OneCopy {
    copies: Arc<Copies>,
    slot: Option<usize>,
    home: ReplicaId,
    /// The first request, until it is answered or slow.
    asked: Option<Asked>,
    /// What is done if the first request was not enough.
    more: Option<Rare<CopyOutcome>>,
}

impl Copies {
    /// Begins to send the copies of `homes`. Each has its slot with it.
    pub(super) fn begin(
        self: &Arc<Self>,
        homes: impl Iterator<Item = (Option<usize>, Home)>,
    ) -> Sending {
        let copies: Few<_> = homes.map(|(slot, home)| self.begin_one(slot, home)).collect();
        let slow_ack = self.coordinator.timeouts.slow_ack;
        let patience = (!copies.is_empty()).then(|| Box::pin(time::sleep(slow_ack)) as Rare<()>);
        Sending { copies, patience }
    }

    fn begin_one(self: &Arc<Self>, slot: Option<usize>, home: Home) -> OneCopy {
        let copies = self.clone();
        let mut one = OneCopy { copies, slot, home: home.replica, asked: None, more: None };
        if rare::path(event::RareLateCopy::NAME) {
            let most_us = 1 << (self.key.token().0 % 16);
            one.do_more(Duration::from_micros(most_us));
            return one;
        }
        one.asked = self.ask(home);
        if one.asked.is_none()
            || self.is_too_slow(home.node)
            || rare::path(event::RareEarlyFallback::NAME)
        {
            one.do_more(Duration::ZERO);
        }
        one
    }
}

impl Sending {
    pub(super) fn is_empty(&self) -> bool {
        self.copies.is_empty()
    }

    /// The replicas whose copies have not ended.
    pub(super) fn pending(&self) -> impl Iterator<Item = ReplicaId> {
        self.copies.iter().map(|copy| copy.home)
    }

    /// Waits for the next copy that ends. `None`: all have ended.
    pub(super) async fn next(&mut self) -> Option<(Option<usize>, CopyOutcome)> {
        poll_fn(|cx| self.poll_next(cx)).await
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<(Option<usize>, CopyOutcome)>> {
        if let Poll::Ready(ended) = self.copies.poll_next(cx) {
            return Poll::Ready(ended);
        }
        let Some(patience) = &mut self.patience else { return Poll::Pending };
        ready!(patience.as_mut().poll(cx));
        self.patience = None;
        if mutant("slow-replica-holds-up-a-write") {
            return Poll::Pending;
        }
        for copy in self.copies.iter_mut().filter(|copy| copy.asked.is_some()) {
            copy.do_more(Duration::ZERO);
        }
        self.copies.poll_next(cx)
    }
}

impl OneCopy {
    /// Does [more](Copies::send) for this copy, after a `pause`. The first request may still be
    /// acked.
    fn do_more(&mut self, pause: Duration) {
        let (copies, home, asked) = (self.copies.clone(), self.home, self.asked.take());
        self.more = Some(Box::pin(async move {
            if !pause.is_zero() {
                time::sleep(pause).await;
            }
            copies.send(home, asked).await
        }));
    }
}

impl Future for OneCopy {
    type Output = (Option<usize>, CopyOutcome);

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let this = &mut *self;
        if let Some((node, reply)) = &mut this.asked {
            let (node, acked) = (*node, ready!(Pin::new(reply).poll(cx)));
            this.asked = None;
            if acked.is_ok()
                && (!this.copies.keeps_hint(node) || mutant("fallback-acks-as-a-home-too"))
            {
                return Poll::Ready((this.slot, CopyOutcome::Home(node)));
            }
            // This repeats the request, and sees what is wrong.
            this.do_more(Duration::ZERO);
        }
        let Some(more) = &mut this.more else { return Poll::Pending };
        more.as_mut().poll(cx).map(|outcome| (this.slot, outcome))
    }
}
