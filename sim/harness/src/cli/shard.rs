//! Divides runs among the machines that share a sweep or a search.

use std::str::FromStr;

/// One of several machines. They take blocks of consecutive runs in turn.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shard {
    /// From 1.
    pub(super) number: u64,
    pub(super) of: u64,
    /// The number of runs in a block.
    block: u64,
}

impl Shard {
    /// The same shard, if each takes `block` runs at a time.
    pub(super) const fn in_blocks_of(self, block: u64) -> Self {
        Self { block, ..self }
    }

    /// True if the run at `place`, from 0, belongs to this shard.
    pub(super) const fn has(self, place: u64) -> bool {
        place / self.block % self.of == self.number - 1
    }

    /// How many of the first `all` runs belong to this shard.
    pub(super) fn runs_among(self, all: u64) -> u64 {
        // In one round, each shard takes one block.
        let round = self.of.saturating_mul(self.block);
        let in_whole_rounds = all / round * self.block;
        let before_own_block = (self.number - 1).saturating_mul(self.block);
        let in_last_round = (all % round).saturating_sub(before_own_block).min(self.block);
        in_whole_rounds + in_last_round
    }
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once('/');
        match parts.and_then(|(number, of)| Some((number.parse().ok()?, of.parse().ok()?))) {
            Some((number, of)) if (1..=of).contains(&number) => Ok(Self { number, of, block: 1 }),
            _ => Err(format!("\"{text}\" is not a part: use 1/8 to 8/8 for eight machines")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_run_has_one_shard_which_counts_it() {
        for (of, block) in [(1, 1), (3, 1), (3, 4), (8, 5)] {
            let shards = Vec::from_iter((1..=of).map(|number| Shard { number, of, block }));
            for all in 0..100 {
                assert_eq!(shards.iter().filter(|shard| shard.has(all)).count(), 1);
                for shard in &shards {
                    let own = (0..all).filter(|place| shard.has(*place)).count() as u64;
                    assert_eq!(shard.runs_among(all), own, "{shard:?} among {all}");
                }
            }
        }
    }
}
