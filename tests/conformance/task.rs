//! Rows: tasks and how they end.

use std::time::Duration;

use starling::runtime::{task, time};
use tokio::sync::oneshot;

use crate::row;
use crate::time::NoteOnDrop;

#[test]
fn join_returns_the_value_of_the_task() {
    row(&["joined: Ok(7)", "finished: true"], async |_world, notes| {
        let handle = task::spawn(async { 7 });
        time::sleep(Duration::from_millis(10)).await;
        let finished = handle.is_finished();
        notes.add(format!("joined: {:?}", handle.await));
        notes.add(format!("finished: {finished}"));
    });
}

#[test]
fn aborted_task_drops_its_values() {
    row(&["dropped", "joined: task was aborted"], async |_world, notes| {
        let note = NoteOnDrop(notes.clone(), "dropped");
        let handle = task::spawn(async move {
            let _note = note;
            std::future::pending::<()>().await;
        });
        time::sleep(Duration::from_millis(10)).await;
        handle.abort();
        notes.add(format!("joined: {}", handle.await.unwrap_err()));
    });
}

#[test]
fn task_aborted_before_it_ran_never_runs() {
    row(&["dropped", "joined: task was aborted"], async |_world, notes| {
        let note = NoteOnDrop(notes.clone(), "dropped");
        let inside = notes.clone();
        let handle = task::spawn(async move {
            let _note = note;
            inside.add("ran");
        });
        handle.abort();
        notes.add(format!("joined: {}", handle.await.unwrap_err()));
    });
}

#[test]
fn abort_of_a_finished_task_does_nothing() {
    row(&["joined: Ok(7)"], async |_world, notes| {
        let handle = task::spawn(async { 7 });
        time::sleep(Duration::from_millis(10)).await;
        handle.abort();
        notes.add(format!("joined: {:?}", handle.await));
    });
}

#[test]
fn dropping_the_handle_detaches_the_task() {
    row(&["done"], async |_world, notes| {
        let (done, finished) = oneshot::channel();
        drop(task::spawn(async move {
            time::sleep(Duration::from_millis(10)).await;
            done.send("done").unwrap();
        }));
        notes.add(finished.await.unwrap());
    });
}

#[test]
fn blocking_work_does_not_block_other_tasks() {
    row(&["value: Ok(49)", "other ran: true"], async |_world, notes| {
        let other = task::spawn(async {});
        let value = task::run_blocking(|| 7 * 7).await;
        time::sleep(Duration::from_millis(10)).await;
        notes.add(format!("value: {value:?}"));
        notes.add(format!("other ran: {}", other.is_finished()));
    });
}

#[test]
fn blocking_work_finishes_after_its_future_is_dropped() {
    row(&["done"], async |_world, notes| {
        let (done, finished) = oneshot::channel();
        let work = task::run_blocking(move || done.send("done").unwrap());
        // It may have finished by now, which does not matter.
        let _early = time::timeout(Duration::ZERO, work).await;
        notes.add(finished.await.unwrap());
    });
}

#[test]
fn yielding_lets_others_run() {
    row(&["both done"], async |_world, notes| {
        let turns = std::sync::Arc::new(std::sync::atomic::AtomicU32::new(0));
        let tasks = [0, 1].map(|me| {
            let turns = turns.clone();
            task::spawn(async move {
                // The tasks take turns. Without yielding, neither would end.
                for turn in 0..10 {
                    while turns.load(std::sync::atomic::Ordering::SeqCst) != turn * 2 + me {
                        task::yield_now().await;
                    }
                    turns.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
                }
            })
        });
        for task in tasks {
            task.await.unwrap();
        }
        notes.add("both done");
    });
}

#[test]
fn a_set_returns_results_as_tasks_end() {
    row(&["Some(Ok(2))", "None of 2", "Some(Err(Aborted))", "[1]"], async |_world, notes| {
        let (mut set, (release, released)) = (task::JoinSet::new(), oneshot::channel());
        set.spawn(async { released.await.unwrap() });
        let endless = set.spawn(std::future::pending());
        set.spawn_blocking(|| 2);
        notes.add(format!("{:?}", set.join_next().await));
        notes.add(format!("{:?} of {}", set.try_join_next(), set.len()));
        endless.abort();
        notes.add(format!("{:?}", set.join_next().await));
        release.send(task::run_in_place(|| 1).await.unwrap()).unwrap();
        notes.add(format!("{:?}", set.join_all().await));
    });
}

#[test]
fn a_set_gives_all_finished_results_without_a_wait() {
    row(&["300"], async |_world, notes| {
        let (running, mut ended) = tokio::sync::mpsc::channel::<()>(1);
        let tasks = vec![running; 300].into_iter().map(async |running| drop(running));
        let mut set: task::JoinSet<()> = tasks.collect();
        ended.recv().await;
        notes.add(std::iter::from_fn(|| set.try_join_next()).count().to_string());
    });
}

#[test]
fn tasks_end_with_their_set_unless_they_are_detached() {
    row(&["shutdown: false", "drop: false", "detach: true"], async |_world, notes| {
        for end in ["shutdown", "drop", "detach"] {
            let (mut set, (done, is_done)) = (task::JoinSet::new(), oneshot::channel());
            set.spawn(async { done.send(()) });
            match end {
                "shutdown" => set.shutdown().await,
                "detach" => set.detach_all(),
                _ => {}
            }
            drop(set);
            notes.add(format!("{end}: {}", is_done.await.is_ok()));
        }
    });
}
