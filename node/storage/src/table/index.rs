//! The index of a table: says for each block where it ends and which keys it may hold.
//!
//! Blocks are divided by separators. A separator is a token and a tail, as the [parent](super)
//! describes. The tail is almost always empty, because tokens differ. Then a block costs 16 bytes,
//! and a search compares only integers.
//!
//! Tokens are hashes, so they are spread evenly. A search starts where the token would be if they
//! were exactly evenly spread, and then looks nearby. It touches two or three cache lines; a binary
//! search touches a dozen. (Interpolation search: Peterson, "Addressing for Random-Access Storage",
//! 1957.)

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use bytes::{BufMut, Bytes};

use super::Properties;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::{Key, Token};

/// The token of a block's separator, and the end of the block in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    token: Token,
    end: u64,
}

/// All blocks in key order. Separators ascend; the blocks follow each other from offset 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Index {
    blocks: Vec<Entry>,
    /// Tails that are not empty, by number of the block.
    tails: BTreeMap<usize, Box<[u8]>>,
    /// Damaged bytes before a block, by its number. Only a [rebuilt](super::rebuild) index has any.
    gaps: BTreeMap<usize, u64>,
}

impl Index {
    pub(super) fn len(&self) -> usize {
        self.blocks.len()
    }

    /// Size in memory, in bytes.
    pub(super) fn bytes(&self) -> usize {
        16 * self.len() + self.tails.values().map(|tail| 48 + tail.len()).sum::<usize>()
    }

    /// Adds the block that starts with `first`. The block before it ends with `last`.
    pub(super) fn push(&mut self, last: Option<&Key>, first: &Key, stored_bytes: usize) {
        let tail = match last {
            Some(last) if last.token() == first.token() => {
                let same = last.raw().iter().zip(first.raw()).take_while(|(a, b)| a == b).count();
                &first.raw()[..=same]
            }
            Some(_) | None => &[],
        };
        self.add(first.token(), tail, stored_bytes as u64);
    }

    /// Like [`push`](Self::push), for a block at offset `at`, which may be behind a gap.
    pub(super) fn push_at(
        &mut self,
        at: u64,
        last: Option<&Key>,
        first: &Key,
        stored_bytes: usize,
    ) {
        let gap = at - self.end();
        if gap > 0 {
            self.gaps.insert(self.len(), gap);
        }
        self.push(last, first, gap as usize + stored_bytes);
    }

    fn add(&mut self, token: Token, tail: &[u8], stored_bytes: u64) {
        if !tail.is_empty() {
            self.tails.insert(self.len(), tail.into());
        }
        self.blocks.push(Entry { token, end: self.end() + stored_bytes });
    }

    /// End of the last block in the file.
    fn end(&self) -> u64 {
        self.blocks.last().map_or(0, |block| block.end)
    }

    /// Returns the number of blocks whose separator has this token or a lower one.
    fn count_up_to(&self, token: Token) -> usize {
        let (Some(first), Some(last)) = (self.blocks.first(), self.blocks.last()) else { return 0 };
        // Guess as if tokens were evenly spread. Then correct the guess by the token found there.
        let density = (self.len() - 1) as f64 / (last.token.0 - first.token.0).max(1) as f64;
        let blocks_after = |from: Token| (token.0.saturating_sub(from.0) as f64 * density) as usize;
        let blocks_before = |to: Token| (to.0.saturating_sub(token.0) as f64 * density) as usize;
        let mut guess = blocks_after(first.token).min(self.len() - 1);
        let found = self.blocks[guess].token;
        guess = guess.saturating_add(blocks_after(found)).saturating_sub(blocks_before(found));
        guess = guess.min(self.len() - 1);

        // Search outwards in steps that double. This is fast near the guess and never slow.
        let below = |at: usize| self.blocks[at].token <= token;
        let mut low = guess;
        let mut high = guess;
        let mut step = 2;
        while low > 0 && !below(low) {
            (high, low) = (low, low.saturating_sub(step));
            step *= 2;
        }
        while high < self.len() && below(high) {
            (low, high) = (high, (high + step).min(self.len()));
            step *= 2;
        }
        low + self.blocks[low..high].partition_point(|block| block.token <= token)
    }

    fn tail(&self, block: usize) -> &[u8] {
        self.tails.get(&block).map_or(&[], |tail| tail)
    }

    pub(super) fn place(&self, block: usize) -> Range<u64> {
        let start = block.checked_sub(1).map_or(0, |before| self.blocks[before].end);
        start + self.gaps.get(&block).unwrap_or(&0)..self.blocks[block].end
    }

    /// Returns the only block that may hold this key; `None` if the key is below all blocks.
    pub(super) fn find(&self, token: Token, raw: &[u8]) -> Option<usize> {
        let end = self.count_up_to(token);
        if self.tails.is_empty() || end == 0 || self.blocks[end - 1].token < token {
            return end.checked_sub(1);
        }
        // Several blocks may have this token. Their tails decide.
        let (mut low, mut high) = (self.blocks.partition_point(|block| block.token < token), end);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.tail(middle) <= raw { low = middle + 1 } else { high = middle }
        }
        low.checked_sub(1)
    }

    /// Returns the first key of a late block, so that a scan from there to `end` reads one whole
    /// block before the last. `None` if the table has no such block: then scan from its start.
    pub(super) fn begin_before(&self, end: Option<&Key>) -> Option<Key> {
        let reaching = match end {
            Some(end) => self.find(end.token(), end.raw())?,
            None => self.len().checked_sub(1)?,
        };
        let block = reaching.checked_sub(1)?;
        let tail = Bytes::copy_from_slice(self.tail(block));
        Some(Key::bound(self.blocks[block].token, tail))
    }

    /// Returns the tokens that a block may hold. `last` is the highest token of the table.
    pub(super) fn tokens(&self, block: usize, last: Token) -> RangeInclusive<Token> {
        let end = match self.blocks.get(block + 1) {
            None => last,
            Some(next) if self.tails.contains_key(&(block + 1)) => next.token,
            // Without a tail, the next block starts above the last token of this one.
            Some(next) => Token(next.token.0.saturating_sub(1)),
        };
        self.blocks[block].token..=end
    }

    /// Returns the blocks that may hold any of these tokens.
    #[cfg(test)]
    pub(super) fn blocks(&self, tokens: RangeInclusive<Token>) -> Range<usize> {
        let end = self.count_up_to(*tokens.end());
        let start = self.blocks.partition_point(|block| block.token < *tokens.start());
        // The block before may still hold tokens of the range.
        start.saturating_sub(1).min(end)..end
    }

    /// True if this can be the index of a table with these properties.
    pub(super) fn fits(&self, properties: &Properties) -> bool {
        let first = self.blocks.first().map(|block| block.token) == Some(properties.first.token());
        let last = self.blocks.last().is_some_and(|block| block.token <= properties.last.token());
        first && last && self.len() as u64 == properties.blocks
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for block in 0..self.len() {
            let place = self.place(block);
            out.put_varint(place.end - place.start);
            out.put_u64(self.blocks[block].token.0);
            out.put_block(self.tail(block));
        }
    }

    /// Decodes a section. The blocks must end at `blocks_end`.
    pub(super) fn decode(section: &[u8], blocks_end: u64) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(section);
        let mut index = Self::default();
        while from.remaining() > 0 {
            let stored_bytes = from.varint("block length")?;
            let token = Token(from.u64("token")?);
            let tail = from.block("tail")?;
            let end = index.end().checked_add(stored_bytes);
            if stored_bytes == 0 || end.is_none_or(|end| end > blocks_end) {
                return Err(DecodeError::Invalid("block length"));
            }
            let ascends = match index.len().checked_sub(1) {
                None => tail.is_empty(),
                Some(last) => (index.blocks[last].token, index.tail(last)) < (token, tail),
            };
            // An empty tail says that the block before has no key with this token.
            let repeated = index.blocks.last().is_some_and(|block| block.token == token);
            if !ascends || (tail.is_empty() && repeated) {
                return Err(DecodeError::Invalid("separator"));
            }
            index.add(token, tail, stored_bytes);
        }
        let whole = index.len() > 0 && index.end() == blocks_end;
        if whole { Ok(index) } else { Err(DecodeError::Invalid("block length")) }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Random tokens, and some that mislead the guess: close together, far apart, at the ends.
    fn token() -> impl Strategy<Value = u64> {
        prop_oneof![
            any::<u64>(),
            0..50u64,
            (0..50u64).prop_map(|n| u64::MAX - n),
            (0..64u32).prop_map(|n| 1 << n),
        ]
    }

    proptest! {
        #[test]
        fn search_finds_the_same_as_a_scan(
            tokens in prop_oneof![
                prop::collection::btree_set(token(), 0..4),
                prop::collection::btree_set(token(), 0..200),
            ],
            asked in prop::collection::vec(token(), 50),
        ) {
            let mut index = Index::default();
            tokens.iter().for_each(|token| index.add(Token(*token), &[], 7));
            for asked in asked.iter().chain(&tokens) {
                let walked = tokens.iter().take_while(|token| *token <= asked).count();
                let found = index.count_up_to(Token(*asked));
                prop_assert_eq!(found, walked, "{} in {:?}", asked, tokens);
            }
        }
    }
}
