//! Tests of the membership machine, on a simulated network of machines.

mod clusters;
mod datacenters;
mod detection;
mod hostile;
mod lifecycle;
mod members;
mod names;
mod net;
mod scale;
mod starts;
mod suspicion;
