//! Users, groups and capabilities, with the rules of credentials(7) and capabilities(7).
//!
//! Linux keeps them for each thread, and libc changes them in all threads. Here a process has one
//! set. Without a root of its own, a machine has one user without any capability.

use libc::{EINVAL, EPERM};
use linux_raw_sys::general::{
    CAP_FOWNER, CAP_KILL, CAP_LAST_CAP, CAP_SETGID, CAP_SETPCAP, CAP_SETUID,
};

use super::machine::USER;
use crate::linux::{Result, errno, require};
use crate::root::Root;

/// The capabilities that Docker gives a container.
const OF_A_CONTAINER: u64 = 0xa804_25fb;
const ALL: u64 = (2 << CAP_LAST_CAP) - 1;
/// Those that follow the user of the file system.
const OF_FILES: u64 = 0x1_0800_021f;

/// The secure bits. The next higher bit locks each.
const NO_ROOT: u64 = 1;
const NO_FIXUP: u64 = 1 << 2;
const KEEP_CAPABILITIES: u64 = 1 << 4;
const NO_AMBIENT_RAISE: u64 = 1 << 6;
const LOCKS: u64 = 0xaa;

/// In place of an id: it stays as it is.
pub(crate) const SAME: u32 = u32::MAX;

/// Which ids a call is about.
#[derive(Clone, Copy)]
pub(crate) enum Whose {
    User,
    Group,
}

#[derive(Clone, Copy)]
pub(crate) struct Ids {
    pub(crate) real: u32,
    pub(crate) effective: u32,
    pub(crate) saved: u32,
    pub(crate) files: u32,
}

impl Ids {
    const fn all(id: u32) -> Self {
        Self { real: id, effective: id, saved: id, files: id }
    }

    fn has(self, id: u32) -> bool {
        [self.real, self.effective, self.saved].contains(&id)
    }
}

#[derive(Clone)]
pub(crate) struct Credentials {
    /// Of the user and of the group.
    pub(crate) ids: [Ids; 2],
    pub(crate) groups: Vec<u32>,
    pub(crate) effective: u64,
    pub(crate) permitted: u64,
    pub(crate) inheritable: u64,
    pub(crate) bounding: u64,
    pub(crate) ambient: u64,
    secure_bits: u64,
    gains_nothing: bool,
}

impl Credentials {
    /// Those of the first process of a program or a job.
    pub(crate) fn first(root: Option<&Root>) -> Self {
        let ids = root.map_or([USER; 2], |root| root.user);
        let bounding = if root.is_some() { OF_A_CONTAINER } else { ALL };
        let permitted = if ids[0] == 0 { bounding } else { 0 };
        Self {
            ids: ids.map(Ids::all),
            groups: root.map_or_else(|| vec![USER], |root| root.groups.clone()),
            effective: permitted,
            permitted,
            inheritable: 0,
            bounding,
            ambient: 0,
            secure_bits: 0,
            gains_nothing: false,
        }
    }

    pub(crate) const fn of(&self, whose: Whose) -> Ids {
        self.ids[whose as usize]
    }

    /// The user and the group of what it creates.
    pub(crate) fn owner(&self) -> [u32; 2] {
        self.ids.map(|ids| ids.files)
    }

    pub(crate) const fn can(&self, capability: u32) -> bool {
        self.effective >> capability & 1 == 1
    }

    pub(crate) fn is_in(&self, group: u32) -> bool {
        self.owner()[1] == group || self.groups.contains(&group)
    }

    /// True if it has the rights of the owner over a file of `user`.
    pub(crate) fn owns(&self, user: u32) -> bool {
        self.owner()[0] == user || self.can(CAP_FOWNER)
    }

    pub(crate) fn may_signal(&self, target: &Self) -> bool {
        let [own, other] = [self, target].map(|one| one.of(Whose::User));
        self.can(CAP_KILL)
            || [own.real, own.effective].iter().any(|id| [other.real, other.saved].contains(id))
    }

    /// What `access` checks with.
    pub(crate) fn as_real(&self) -> Self {
        let effective = if self.of(Whose::User).real == 0 { self.permitted } else { 0 };
        Self { ids: self.ids.map(|ids| Ids::all(ids.real)), effective, ..self.clone() }
    }

    const fn may_choose(&self, whose: Whose) -> bool {
        self.can(match whose {
            Whose::User => CAP_SETUID,
            Whose::Group => CAP_SETGID,
        })
    }

    /// True if it has this id, or can take it.
    pub(crate) fn may_be(&self, whose: Whose, id: u32) -> bool {
        self.may_choose(whose) || self.of(whose).has(id)
    }

    /// `setuid` and `setgid`.
    pub(crate) fn set_one(&mut self, whose: Whose, id: u32) -> Result {
        require(id != SAME, EINVAL)?;
        self.set_three(whose, if self.may_choose(whose) { [id; 3] } else { [SAME, id, SAME] })
    }

    /// `setreuid` and `setregid`.
    pub(crate) fn set_two(&mut self, whose: Whose, [real, effective]: [u32; 2]) -> Result {
        let old = self.of(whose);
        require(self.may_choose(whose) || [SAME, old.real, old.effective].contains(&real), EPERM)?;
        let saves = real != SAME || ![SAME, old.real].contains(&effective);
        self.set_three(
            whose,
            [real, effective, if saves { or(effective, old.effective) } else { SAME }],
        )
    }

    /// `setresuid` and `setresgid`.
    pub(crate) fn set_three(&mut self, whose: Whose, ids: [u32; 3]) -> Result {
        require(ids.iter().all(|id| *id == SAME || self.may_be(whose, *id)), EPERM)?;
        let old = self.of(whose);
        let new = Ids {
            real: or(ids[0], old.real),
            saved: or(ids[2], old.saved),
            ..Ids::all(or(ids[1], old.effective))
        };
        self.ids[whose as usize] = new;
        if self.follows(whose) {
            if old.has(0) && !new.has(0) {
                self.ambient = 0;
                if self.secure_bits & KEEP_CAPABILITIES == 0 {
                    (self.permitted, self.effective) = (0, 0);
                }
            }
            self.follow([old.effective, new.effective], ALL);
        }
        Ok(0)
    }

    /// `setfsuid` and `setfsgid`. They return the old id, and report no error.
    pub(crate) fn set_for_files(&mut self, whose: Whose, id: u32) -> Result {
        let old = self.of(whose).files;
        if id != SAME && self.may_be(whose, id) {
            self.ids[whose as usize].files = id;
            if self.follows(whose) {
                self.follow([old, id], OF_FILES);
            }
        }
        Ok(old.into())
    }

    /// True if capabilities come and go with these ids.
    const fn follows(&self, whose: Whose) -> bool {
        matches!(whose, Whose::User) && self.secure_bits & NO_FIXUP == 0
    }

    const fn follow(&mut self, change: [u32; 2], set: u64) {
        match change {
            [0, (1..)] => self.effective &= !set,
            [(1..), 0] => self.effective |= self.permitted & set,
            _ => {}
        }
    }

    /// `capset`.
    pub(crate) fn set_capabilities(&mut self, sets: [u64; 3]) -> Result {
        let [effective, permitted, inheritable] = sets.map(|set| set & ALL);
        let offered = self.bounding & if self.can(CAP_SETPCAP) { ALL } else { self.permitted };
        require(inheritable & !(self.inheritable | offered) == 0, EPERM)?;
        require(permitted & !self.permitted == 0 && effective & !permitted == 0, EPERM)?;
        (self.effective, self.permitted, self.inheritable) = (effective, permitted, inheritable);
        self.ambient &= permitted & inheritable;
        Ok(0)
    }

    /// The commands of `prctl` that are about credentials.
    pub(crate) fn control(&mut self, command: i32, [first, second]: [u64; 2]) -> Result {
        let bit =
            |number: u64| require(number <= CAP_LAST_CAP.into(), EINVAL).map(|()| 1u64 << number);
        match (command, first as i32) {
            (libc::PR_CAPBSET_READ, _) => return Ok((self.bounding & bit(first)? != 0).into()),
            (libc::PR_CAPBSET_DROP, _) => {
                require(self.can(CAP_SETPCAP), EPERM)?;
                self.bounding &= !bit(first)?;
            }
            (libc::PR_GET_NO_NEW_PRIVS, _) => return Ok(self.gains_nothing.into()),
            (libc::PR_SET_NO_NEW_PRIVS, 1) => self.gains_nothing = true,
            (libc::PR_GET_KEEPCAPS, _) => {
                return Ok((self.secure_bits & KEEP_CAPABILITIES != 0).into());
            }
            (libc::PR_SET_KEEPCAPS, 0) => self.secure(self.secure_bits & !KEEP_CAPABILITIES)?,
            (libc::PR_SET_KEEPCAPS, 1) => self.secure(self.secure_bits | KEEP_CAPABILITIES)?,
            (libc::PR_GET_SECUREBITS, _) => return Ok(self.secure_bits),
            (libc::PR_SET_SECUREBITS, _) => {
                require(self.can(CAP_SETPCAP) && first <= 0xff, EPERM)?;
                self.secure(first)?;
            }
            (libc::PR_CAP_AMBIENT, libc::PR_CAP_AMBIENT_IS_SET) => {
                return Ok((self.ambient & bit(second)? != 0).into());
            }
            (libc::PR_CAP_AMBIENT, libc::PR_CAP_AMBIENT_RAISE) => {
                require(self.permitted & self.inheritable & bit(second)? != 0, EPERM)?;
                require(self.secure_bits & NO_AMBIENT_RAISE == 0, EPERM)?;
                self.ambient |= bit(second)?;
            }
            (libc::PR_CAP_AMBIENT, libc::PR_CAP_AMBIENT_LOWER) => self.ambient &= !bit(second)?,
            (libc::PR_CAP_AMBIENT, libc::PR_CAP_AMBIENT_CLEAR_ALL) => self.ambient = 0,
            _ => return errno(EINVAL),
        }
        Ok(0)
    }

    fn secure(&mut self, bits: u64) -> Result<()> {
        let locks = self.secure_bits & LOCKS;
        require((self.secure_bits ^ bits) & (locks | locks >> 1) == 0, EPERM)
            .map(|()| self.secure_bits = bits)
    }

    /// Those after an `execve` of a file with this mode and owner.
    pub(crate) fn executing(&self, mode: u32, owner: [u32; 2]) -> Self {
        let mut new = Self { secure_bits: self.secure_bits & !KEEP_CAPABILITIES, ..self.clone() };
        for ((ids, bit), id) in new.ids.iter_mut().zip([libc::S_ISUID, libc::S_ISGID]).zip(owner) {
            let is_set = mode & bit != 0 && !self.gains_nothing;
            *ids = Ids { real: ids.real, ..Ids::all(if is_set { id } else { ids.effective }) };
            if ids.real != ids.effective {
                new.ambient = 0;
            }
        }
        let user = new.of(Whose::User);
        let is_root = user.has(0) && self.secure_bits & NO_ROOT == 0;
        new.permitted = new.ambient | if is_root { self.bounding | self.inheritable } else { 0 };
        new.permitted &= if self.gains_nothing { self.permitted } else { ALL };
        new.effective = if user.effective == 0 { new.permitted } else { new.ambient };
        new
    }
}

/// `id`, or the `old` one in place of [`SAME`].
pub(crate) const fn or(id: u32, old: u32) -> u32 {
    if id == SAME { old } else { id }
}
