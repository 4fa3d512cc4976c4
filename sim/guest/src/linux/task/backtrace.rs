//! Says where a guest thread is. It unwinds the stack by the `.eh_frame` of the guest's files,
//! and by frame pointers where there is none, as in Go.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::PathBuf;

use addr2line::Loader;
use addr2line::gimli::{self, CfaRule, RegisterRule, UnwindSection as _};

use super::image::Image;
use super::loader;
use super::process::Process;
use crate::linux::cpu::{Context, DWARF_POINTERS};

const FRAMES_MAX: usize = 64;
const EH_FRAME_BYTES_MAX: u64 = 256 << 20;

/// One line for each function, innermost first. Files need debug information for line numbers.
pub(crate) fn backtrace(process: &Process, context: &Context) -> String {
    thread_local!(static LOADERS: RefCell<Loaders> = RefCell::default());
    LOADERS.with_borrow_mut(|loaders| unwind(process, context, loaders))
}

/// The symbols of real files.
type Loaders = BTreeMap<PathBuf, Option<Loader>>;

fn unwind(process: &Process, context: &Context, loaders: &mut Loaders) -> String {
    let images = process.images.borrow();
    let (mut pointers, mut lines) = (context.pointers(), Vec::new());
    for depth in 0..FRAMES_MAX {
        // A return address is behind its call, and may be in the next function.
        let at = pointers[0].wrapping_sub(u64::from(depth > 0));
        let Some(image) = images.iter().rfind(|image| image.addresses.contains(&at)) else {
            // In the vDSO, or after a call of a wild pointer, the way back is on top of the stack.
            let [_, stack, frame] = pointers;
            let (0, Ok(back)) = (depth, process.memory.read(stack)) else { break };
            pointers = [back, stack + 8, frame];
            continue;
        };
        let open = || starling_world::fence::lifted(|| Loader::new(&image.real).ok());
        let loader = loaders.entry(image.real.clone()).or_insert_with(open);
        let offset = at - image.shift();
        let names = loader.as_ref().map(|loader| names(loader, offset)).unwrap_or_default();
        if names.is_empty() {
            let file = image.path.file_name().unwrap_or_default().to_string_lossy();
            lines.push(format!("    {file} + {offset:#x}"));
        }
        lines.extend(names.into_iter().map(|name| format!("    {name}")));
        let next = caller(process, image, at, pointers);
        let Some(next) = next.unwrap_or_else(|| by_frame_pointer(process, pointers)) else { break };
        pointers = next;
    }
    lines.join("\n")
}

/// The functions at `offset`: those that are inlined there, then the one that holds them.
fn names(loader: &Loader, offset: u64) -> Vec<String> {
    let mut names = Vec::new();
    let mut frames = starling_world::fence::lifted(|| loader.find_frames(offset).ok());
    while let Some(Ok(Some(frame))) = frames.as_mut().map(addr2line::FrameIter::next) {
        let Some(Ok(name)) = frame.function.as_ref().map(|name| name.demangle()) else { continue };
        let place = frame.location.and_then(|at| Some(format!(" at {}:{}", at.file?, at.line?)));
        names.push(format!("{name}{}", place.unwrap_or_default()));
    }
    if names.is_empty() {
        let symbol = loader.find_symbol(offset);
        names.extend(symbol.map(|name| addr2line::demangle_auto(name.into(), None).into_owned()));
    }
    names
}

/// The pointers of the caller, in code that keeps a chain of frames.
fn by_frame_pointer(process: &Process, [_, _, frame]: [u64; 3]) -> Option<[u64; 3]> {
    let [outer, back] = process.memory.read::<[u64; 2]>(frame).ok()?;
    Some([back, frame + 16, outer])
}

/// The pointers of the frame that has called the one at `at`. The outer `None` says that no
/// table knows that address.
fn caller(
    process: &Process,
    image: &Image,
    at: u64,
    [_, stack, frame]: [u64; 3],
) -> Option<Option<[u64; 3]>> {
    let memory = &process.memory;
    let (_, segments) = loader::headers(memory, image.addresses.start).ok()?;
    let index = segments.iter().find(|segment| segment.p_type == libc::PT_GNU_EH_FRAME)?;
    let index_at = image.shift() + index.p_vaddr;
    let index = memory.bytes(index_at, index.p_memsz as usize).ok()?;
    let bases = gimli::BaseAddresses::default().set_eh_frame_hdr(index_at);
    let index = gimli::EhFrameHdr::new(&index, gimli::NativeEndian).parse(&bases, 8).ok()?;
    let table_at = index.eh_frame_ptr().direct().ok()?;
    let bases = bases.set_eh_frame(table_at);
    let step = |table: &[u8]| {
        let table = gimli::EhFrame::new(table, gimli::NativeEndian);
        let entry = index
            .table()?
            .fde_for_address(&table, &bases, at, gimli::EhFrame::cie_from_offset)
            .ok()?;
        let mut unwinding = gimli::UnwindContext::new();
        let row = entry.unwind_info_for_address(&table, &bases, &mut unwinding, at).ok()?;
        let CfaRule::RegisterAndOffset { register, offset } = row.cfa() else { return Some(None) };
        let base = [stack, frame][DWARF_POINTERS.iter().position(|known| *known == register.0)?];
        let top = base.wrapping_add_signed(*offset);
        let saved = |register| {
            let RegisterRule::Offset(offset) = row.register(register)? else { return None };
            memory.read::<u64>(top.wrapping_add_signed(offset)).ok()
        };
        let frame = saved(gimli::Register(DWARF_POINTERS[1])).unwrap_or(frame);
        Some(saved(entry.cie().return_address_register()).map(|back| [back, top, frame]))
    };
    memory.with(table_at, memory.readable(table_at, EH_FRAME_BYTES_MAX), step).ok()?
}
