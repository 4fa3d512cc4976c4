//! The processor that guests see: x86-64-v3 with AES, the same on each host that has as much.
//!
//! Libraries choose their code by `cpuid`, and preemption counts instructions. So the model must be
//! fixed for a seed to replay elsewhere. It has no `rdrand`, `rdseed` or transactional memory.

use std::arch::x86_64::__cpuid_count;
use std::sync::OnceLock;

/// The features in `ecx` and `edx` of leaf 1, `ebx` of leaf 7, and `ecx` and `edx` of 0x8000_0001.
const FEATURES: [u32; 5] = [0x3ed8_3203, 0x078b_fbff, 0x0008_0128, 0x0000_0121, 0x2810_0800];

/// The size of an `xsave` area with AMX. The instruction saves the host's registers, hidden or not.
const XSAVE_BYTES: u32 = 11_008;

/// `AT_HWCAP` and `AT_HWCAP2` of guests.
pub(crate) const fn hardware_capabilities() -> [u64; 2] {
    [FEATURES[1] as u64, 0]
}

/// Those of [`FEATURES`] that the host has, and the size of its `xsave` area.
fn host() -> ([u32; 5], u32) {
    static HOST: OnceLock<([u32; 5], u32)> = OnceLock::new();
    *HOST.get_or_init(|| {
        // Only newer versions of Rust declare it safe.
        let cpuid: unsafe fn(u32, u32) -> _ = __cpuid_count;
        #[expect(unsafe_code, reason = "an instruction of the processor")]
        // SAFETY: each x86-64 processor has this instruction.
        let [basic, more, extended, xsave] =
            [1, 7, 0x8000_0001, 0xd].map(|leaf| unsafe { cpuid(leaf, 0) });
        // The bits of `edx` in leaf 1 are older than x86-64, or only matter to kernels.
        let has = [basic.ecx, u32::MAX, more.ebx, extended.ecx, extended.edx];
        (std::array::from_fn(|at| has[at] & FEATURES[at]), xsave.ebx)
    })
}

/// True if the host has all features of the model.
pub(super) fn is_whole() -> bool {
    host().0 == FEATURES
}

/// `eax`, `ebx`, `ecx` and `edx` after `cpuid`.
pub(super) fn answer(leaf: u32, part: u32) -> [u32; 4] {
    let (features, xsave_bytes) = host();
    let text = |text: &[u8], at: usize| {
        u32::from_le_bytes(std::array::from_fn(|byte| *text.get(4 * at + byte).unwrap_or(&0)))
    };
    // A cache with 8 ways and lines of 64 bytes.
    let cache = |kind: u32, level: u32, kib: u32| {
        [kind | level << 5 | 1 << 8, 7 << 22 | 63, kib * 2 - 1, 0]
    };
    match (leaf, part) {
        (0, _) => [0xd, text(b"Genu", 0), text(b"ntel", 0), text(b"ineI", 0)],
        (1, _) => [0x0003_06d4, 0x0001_0800, features[0], features[1]],
        // It refers to leaf 4.
        (2, _) => [0x0000_ff01, 0, 0, 0],
        (4, 0) => cache(1, 1, 32),
        (4, 1) => cache(2, 1, 32),
        (4, 2) => cache(3, 2, 256),
        (4, 3) => cache(3, 3, 8_192),
        (7, 0) => [0, features[2], 0, 0],
        (0xd, 0) => [7, xsave_bytes.max(XSAVE_BYTES), xsave_bytes.max(XSAVE_BYTES), 0],
        (0xd, 2) => [256, 576, 0, 0],
        (0x8000_0000, _) => [0x8000_0008, 0, 0, 0],
        (0x8000_0001, _) => [0, 0, features[3], features[4]],
        (0x8000_0002..=0x8000_0004, _) => std::array::from_fn(|at| {
            text(b"Starling processor @ 1.00GHz", 4 * (leaf - 0x8000_0002) as usize + at)
        }),
        (0x8000_0006, _) => [0, 0, 256 << 16 | 6 << 12 | 64, 0],
        (0x8000_0008, _) => [0x3028, 0, 0, 0],
        _ => [0; 4],
    }
}
