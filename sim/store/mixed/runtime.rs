//! Today's runtime for the earlier node. `cargo sim mixed` copies this file into a package that
//! has the earlier node's version of `rand_chacha`.

pub use today::*;

/// The same numbers as today's generators give, for the traits of that version.
pub mod rng {
    use rand_chacha::rand_core::SeedableRng as _;

    pub type Rng = rand_chacha::ChaCha8Rng;

    pub fn fork(purpose: &str) -> Rng {
        Rng::from_seed(today::rng::fork(purpose).get_seed())
    }
}
