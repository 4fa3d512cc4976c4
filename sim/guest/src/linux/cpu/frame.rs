//! The frame that Linux puts on the stack for a signal handler.
//!
//! From low to high addresses: the return address, `ucontext_t`, `siginfo_t`, the vector registers.

use std::ops::Range;

use libc::{REG_EFL, REG_RAX, REG_RDI, REG_RDX, REG_RIP, REG_RSI, REG_RSP};

use super::{Context, DEFAULT_MXCSR, USER_FLAGS, VECTOR_BYTES, vector_bits};
use crate::linux::memory::Memory;
use crate::linux::{Result, require};

/// The bytes below the stack pointer that a function may use.
const RED_ZONE: u64 = 128;

/// The kernel's `ucontext_t` in words, and the places of its fields.
const WORDS: usize = 38;
const STACK: Range<usize> = 2..5;
const REGISTERS: Range<usize> = 5..23;
const SEGMENTS: usize = 23;
const VECTORS: usize = 28;
const MASK: usize = 37;

const DIRECTION_FLAG: u64 = 0x400;

/// Places in an `xsave` area. The kernel describes the area in the part that is left to software.
const MXCSR: Range<usize> = 24..28;
const SOFTWARE: Range<usize> = 464..512;
const HEADER: Range<usize> = 512..576;
const MAGIC: [u32; 2] = [0x4650_5853, 0x4650_5845];

/// What a frame holds besides registers.
pub(crate) struct Frame {
    pub(crate) mask: u64,
    /// The `stack_t` of the alternate stack.
    pub(crate) stack: [u64; 3],
}

impl Context {
    /// Makes the thread call `handler`, which returns to `restorer`. The frame goes to the top of
    /// `room`, or of the current stack.
    pub(crate) fn enter_handler(
        &mut self,
        memory: &Memory,
        [handler, restorer]: [u64; 2],
        info: &[u64; 16],
        frame: Frame,
        room: Option<Range<u64>>,
    ) -> Result<()> {
        let room = room.unwrap_or(0..self.get(REG_RSP));
        let vectors = room.end.saturating_sub(RED_ZONE + VECTOR_BYTES as u64 + 4) & !63;
        let at = vectors.saturating_sub(8 * (WORDS + info.len()) as u64) & !15;
        require(at > room.start.saturating_add(8), libc::EFAULT)?;
        let mut words = [0; WORDS];
        // The vectors are an `xsave` area, and the stack segment is saved.
        words[0] = 7;
        words[STACK].copy_from_slice(&frame.stack);
        words[REGISTERS].copy_from_slice(&self.registers);
        (words[SEGMENTS], words[VECTORS], words[MASK]) = (0x2b << 48 | 0x33, vectors, frame.mask);
        memory.write(at - 8, &restorer)?;
        memory.write(at, &words)?;
        memory.write(at + 8 * WORDS as u64, info)?;
        memory.write(vectors, &self.plain_vectors())?;
        let len = VECTOR_BYTES as u32;
        let description = [MAGIC[0], len + 4, vector_bits() as u32, 0, len];
        memory.write(vectors + SOFTWARE.start as u64, &description)?;
        memory.write(vectors + VECTOR_BYTES as u64, &MAGIC[1])?;
        self.reset_vectors();
        self.set_stack(at - 8);
        self.set(REG_RIP, handler);
        self.set(REG_EFL, self.get(REG_EFL) & !DIRECTION_FLAG);
        self.set(REG_RAX, 0);
        self.set(REG_RDI, info[0]);
        self.set(REG_RSI, at + 8 * WORDS as u64);
        self.set(REG_RDX, at);
        Ok(())
    }

    /// Takes the registers from the frame of the handler that has just returned.
    pub(crate) fn leave_handler(&mut self, memory: &Memory) -> Result<Frame> {
        let words: [u64; WORDS] = memory.read(self.get(REG_RSP))?;
        // A jump to an address that is not canonical would fault in the simulator's own code.
        require(words[REGISTERS][REG_RIP as usize] < 1 << 47, libc::EFAULT)?;
        match memory.read_optional(words[VECTORS])? {
            Some(vectors) => self.vectors = vectors,
            None => self.reset_vectors(),
        }
        // `xrstor` faults on bits that the processor does not know.
        let used = self.used_vectors();
        self.vectors[HEADER].fill(0);
        self.vectors[HEADER.start] = used;
        self.vectors[MXCSR][2..].fill(0);
        self.registers.copy_from_slice(&words[REGISTERS]);
        self.set(REG_EFL, self.get(REG_EFL) & USER_FLAGS);
        Ok(Frame { mask: words[MASK], stack: std::array::from_fn(|at| words[STACK][at]) })
    }

    pub(super) fn reset_vectors(&mut self) {
        self.vectors.fill(0);
        self.vectors[MXCSR].copy_from_slice(&DEFAULT_MXCSR.to_le_bytes());
    }

    /// The bits of the groups of registers that are not in their initial state.
    fn used_vectors(&self) -> u8 {
        self.vectors[HEADER.start] & vector_bits() as u8
    }

    /// The vector registers in a form that depends only on their values. The processor may or may
    /// not save a group that is in its initial state.
    pub(super) fn plain_vectors(&self) -> [u8; VECTOR_BYTES] {
        const X87_CONTROL: [u8; 2] = [0x7f, 0x03];
        let (mut plain, used) = ([0; VECTOR_BYTES], self.used_vectors());
        plain[..2].copy_from_slice(&X87_CONTROL);
        let groups = [(1, 0..6), (1, 32..160), (2, 160..416), (4, 576..832), (0xe0, 832..2_688)];
        for (_, bytes) in groups.into_iter().filter(|(bits, _)| used & bits != 0) {
            plain[bytes.clone()].copy_from_slice(&self.vectors[bytes]);
        }
        plain[MXCSR].copy_from_slice(&self.vectors[MXCSR]);
        plain[HEADER.start] = used | 7 & vector_bits() as u8;
        plain
    }
}
