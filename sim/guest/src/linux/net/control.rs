//! Control messages of Unix sockets: descriptors and credentials. Other protocols ignore theirs.

use std::rc::Rc;

use libc::{EINVAL, SCM_CREDENTIALS, SCM_RIGHTS, SOL_SOCKET};

use crate::linux::fs::file::Open;
use crate::linux::task::machine::USER;
use crate::linux::task::thread::Thread;
use crate::linux::{Result, errno, require};

/// The size of a `cmsghdr`. Messages begin at multiples of 8.
const HEADER_BYTES: usize = 16;
/// Limits of Linux: `optmem_max` and `SCM_MAX_FD`.
const BYTES_MAX: u64 = 20_480;
const RIGHTS_MAX: usize = 253;
/// The most descriptors in all messages of a machine. A socket that holds itself is never closed.
const IN_FLIGHT_MAX: usize = 4_096;

/// What travels with bytes.
#[derive(Clone, Default)]
pub(crate) struct Control {
    pub(crate) rights: Vec<(Rc<Open>, Rc<()>)>,
    /// The id of the sending process. 0: it is not known.
    pub(crate) sender: i32,
}

/// The `ucred` of a process.
pub(crate) fn credentials(id: i32) -> Vec<u8> {
    [id, USER as i32, USER as i32].into_iter().flat_map(i32::to_ne_bytes).collect()
}

impl Control {
    pub(crate) fn of(t: &Thread) -> Self {
        Self { rights: Vec::new(), sender: t.process.id }
    }

    /// Reads the control messages of `sendmsg`.
    pub(crate) fn read(t: &Thread, at: u64, len: u64) -> Result<Self> {
        require(len <= BYTES_MAX, libc::ENOBUFS)?;
        let (memory, in_flight) = (&t.process.memory, &t.process.machine.state.unix.in_flight);
        let (mut control, mut done) = (Self::of(t), 0);
        while done + HEADER_BYTES as u64 <= len {
            let [size, kind] = memory.read::<[u64; 2]>(at.wrapping_add(done))?;
            require((HEADER_BYTES as u64..=len - done).contains(&size), EINVAL)?;
            let data =
                memory.bytes(at + done + HEADER_BYTES as u64, size as usize - HEADER_BYTES)?;
            match (kind as i32, (kind >> 32) as i32) {
                (SOL_SOCKET, SCM_RIGHTS) => {
                    require(control.rights.len() + data.len() / 4 <= RIGHTS_MAX, EINVAL)?;
                    require(Rc::strong_count(in_flight) <= IN_FLIGHT_MAX, libc::ETOOMANYREFS)?;
                    for number in data.as_chunks().0 {
                        let open = t.process.descriptors.get(u32::from_ne_bytes(*number).into())?;
                        control.rights.push((open, Rc::clone(in_flight)));
                    }
                }
                (SOL_SOCKET, SCM_CREDENTIALS) => {
                    require(data.len() == size_of::<libc::ucred>(), EINVAL)?;
                    require(data == credentials(t.process.id), libc::EPERM)?;
                }
                (SOL_SOCKET, _) => return errno(EINVAL),
                _ => {}
            }
            done += size.next_multiple_of(8);
        }
        Ok(control)
    }

    /// The control messages for `recvmsg`, in `room` bytes, and whether some did not fit.
    /// Descriptors that fit are opened.
    pub(crate) fn receive(
        self,
        t: &Thread,
        room: usize,
        flags: i32,
        has_credentials: bool,
    ) -> (Vec<u8>, bool) {
        let (mut bytes, mut is_cut) = (Vec::new(), false);
        let append = |bytes: &mut Vec<u8>, kind: i32, data: &[u8]| {
            let len = (HEADER_BYTES + data.len()).min(room - bytes.len());
            if len >= HEADER_BYTES {
                let header = [len as u64, SOL_SOCKET as u64 | (kind as u64) << 32];
                bytes.extend(header.into_iter().flat_map(u64::to_ne_bytes));
                bytes.extend(&data[..len - HEADER_BYTES]);
                bytes.resize(bytes.len().next_multiple_of(8).min(room), 0);
            }
            len < HEADER_BYTES + data.len()
        };
        if has_credentials {
            is_cut = append(&mut bytes, SCM_CREDENTIALS, &credentials(self.sender));
        }
        let (count, most) =
            (self.rights.len(), (room - bytes.len()).saturating_sub(HEADER_BYTES) / 4);
        let closes_on_exec = flags & libc::MSG_CMSG_CLOEXEC != 0;
        let open = |(open, _)| t.process.descriptors.add(open, 0, closes_on_exec).ok();
        let numbers = self.rights.into_iter().take(most).map_while(open);
        let numbers: Vec<u8> = numbers.flat_map(|number| (number as i32).to_ne_bytes()).collect();
        if !numbers.is_empty() {
            append(&mut bytes, SCM_RIGHTS, &numbers);
        }
        (bytes, is_cut || numbers.len() / 4 < count)
    }
}
