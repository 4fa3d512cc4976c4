//! What threads and processes synchronize by: futexes and the objects of System V.

pub(crate) mod futex;
pub(crate) mod objects;
pub(crate) mod robust;
pub(crate) mod segments;
pub(crate) mod semaphores;
