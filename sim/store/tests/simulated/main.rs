//! Tests that run whole clusters. They are one program, because each program links the simulator.
#![cfg(madsim)]

mod clusters;
mod crash_points;
mod examples;
mod folders;
mod strain;
mod timing;
