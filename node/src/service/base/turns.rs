//! Lets the requests for one key run one at a time, in the order of their arrival.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use crate::domain::key::Key;
use crate::runtime::sync::lock;

/// A queue for each key that has requests. Each request leaves a `T` for the next.
#[derive(Default)]
pub(crate) struct Turns<T>(Mutex<BTreeMap<Key, Queue<T>>>);

#[derive(Default)]
struct Queue<T> {
    turn: Arc<tokio::sync::Mutex<T>>,
    length: usize,
}

/// A place in the queue of a key. The last one to leave removes the queue.
pub(crate) struct Place<'a, T> {
    turns: &'a Turns<T>,
    key: &'a Key,
    turn: Arc<tokio::sync::Mutex<T>>,
}

impl<T> Turns<T> {
    pub(crate) fn join<'a>(&'a self, key: &'a Key) -> Place<'a, T>
    where
        T: Default,
    {
        let mut queues = self.queues();
        let queue = queues.entry(key.clone()).or_default();
        queue.length += 1;
        Place { turns: self, key, turn: queue.turn.clone() }
    }

    /// The number of keys that have a queue.
    pub(crate) fn keys(&self) -> usize {
        self.queues().len()
    }

    fn queues(&self) -> MutexGuard<'_, BTreeMap<Key, Queue<T>>> {
        lock(&self.0)
    }
}

impl<T> Place<'_, T> {
    /// Waits for this request's turn, which lasts until the result is dropped.
    pub(crate) async fn turn(&self) -> tokio::sync::MutexGuard<'_, T> {
        self.turn.lock().await
    }
}

impl<T> Drop for Place<'_, T> {
    fn drop(&mut self) {
        let mut queues = self.turns.queues();
        match queues.get_mut(self.key) {
            Some(queue) if queue.length > 1 => queue.length -= 1,
            Some(_) | None => drop(queues.remove(self.key)),
        }
    }
}
