//! Shows a mounted virtual environment of Python as if it had been made where the guest sees it.
//!
//! Its settings, its scripts and its editable packages have real paths in their text. Those would
//! lead Python back to a folder whose name differs between hosts. Each compiled module has one too,
//! whose length moves the heap.

use std::path::Path;

use starling_guest::host_files;
use starling_guest::internal::Mount;

const SETTINGS: &str = "pyvenv.cfg";

/// Larger files stay as they are.
const TEXT_BYTES_MAX: u64 = 64 << 10;
const MODULE_BYTES_MAX: u64 = 16 << 20;

/// What a guest reads in the `real` file. `None`: it reads the file as it is.
pub(super) fn contents(mounts: &[Mount], real: &Path) -> Option<Vec<u8>> {
    let environment = environment_of(real)?;
    let is_module = real.extension().is_some_and(|end| end == "pyc");
    let len = file_len(&environment.join(SETTINGS)).and(file_len(real))?;
    if len > if is_module { MODULE_BYTES_MAX } else { TEXT_BYTES_MAX } {
        return None;
    }
    let mut bytes = host_files::read(real).ok()?;
    for mount in mounts.iter().filter(|one| !one.is_volume && one.source != one.target) {
        // A volume may cover its target.
        if Mount::resolve(mounts, &mount.target)?.1 != mount.source {
            continue;
        }
        let (old, new) = (mount.source.to_str()?, mount.target.to_str()?);
        bytes = if is_module {
            replace_in_module(&bytes, old, new)
        } else {
            replace_folder(str::from_utf8(&bytes).ok()?, old, new).into_bytes()
        };
    }
    Some(bytes)
}

fn file_len(path: &Path) -> Option<u64> {
    host_files::status(path).ok().filter(|status| status.is_file()).map(|status| status.len)
}

/// Where the environment would be, if `file` has the name of one that installers write paths into.
fn environment_of(file: &Path) -> Option<&Path> {
    let (folder, name) = (file.parent()?, file.file_name()?.to_str()?);
    if name == SETTINGS {
        Some(folder)
    } else if folder.ends_with("bin") {
        folder.parent()
    } else if folder.ends_with("site-packages")
        && (name.ends_with(".pth") || name.starts_with("__editable__"))
    {
        folder.ancestors().nth(3)
    } else if name.ends_with(".pyc") {
        folder.ancestors().find(|above| above.ends_with("site-packages"))?.ancestors().nth(3)
    } else {
        None
    }
}

/// `text` with `new` for each `old` that begins a path with whole names.
fn replace_folder(text: &str, old: &str, new: &str) -> String {
    let is_in_name = |letter: char| letter.is_alphanumeric() || "-_.".contains(letter);
    let (mut replaced, mut done) = (String::new(), 0);
    for (at, _) in text.match_indices(old).filter(|_| old != "/") {
        let end = at + old.len();
        if !text[..at].ends_with(is_in_name) && !text[end..].starts_with(is_in_name) {
            replaced.extend([&text[done..at], new]);
            done = end;
        }
    }
    replaced + &text[done..]
}

/// The same for the names of source files in a compiled `module`. Python's marshal format has no
/// offsets, so a string may change its length.
fn replace_in_module(module: &[u8], old: &str, new: &str) -> Vec<u8> {
    let (mut replaced, mut done) = (Vec::with_capacity(module.len()), 0);
    for at in memchr::memmem::find_iter(module, old) {
        let found = Marshalled::at(module, at);
        if let Some(found) = found.filter(|one| one.start >= done && one.text.ends_with(".py")) {
            replaced.extend(&module[done..found.start]);
            replaced.extend(found.with_text(&replace_folder(found.text, old, new)));
            done = at + found.text.len();
        }
    }
    replaced.extend(&module[done..]);
    replaced
}

/// A string in a compiled module: a tag, a length, and the text.
struct Marshalled<'a> {
    /// The offset of its tag.
    start: usize,
    tag: u8,
    text: &'a str,
}

impl<'a> Marshalled<'a> {
    /// The bit of a tag that lets later objects refer to this one.
    const REFERRED: u8 = 0x80;
    /// The tags of ASCII with one byte for its length, of longer ASCII, and of UTF-8.
    const PLAIN: [u8; 3] = *b"zau";
    const INTERNED: [u8; 3] = *b"ZAt";

    /// The one whose text begins at the offset `at`.
    fn at(module: &'a [u8], at: usize) -> Option<Self> {
        let form = |tag: u8| {
            let mut all = Self::PLAIN.iter().chain(&Self::INTERNED);
            all.position(|known| *known == tag & !Self::REFERRED).map(|place| place % 3)
        };
        let (start, len) = match module[..at] {
            [.., tag, len] if form(tag) == Some(0) => (at - 2, len.into()),
            [.., tag, low, high, 0, 0] if form(tag) > Some(0) => {
                (at - 5, u16::from_le_bytes([low, high]))
            }
            _ => return None,
        };
        let text = str::from_utf8(module.get(at..at + usize::from(len))?).ok()?;
        Some(Self { start, tag: module[start], text })
    }

    /// The bytes that Python would write for another `text` in its place.
    fn with_text(&self, text: &str) -> Vec<u8> {
        let is_plain = Self::PLAIN.contains(&(self.tag & !Self::REFERRED));
        let [short, ascii, unicode] = if is_plain { Self::PLAIN } else { Self::INTERNED };
        let len = (text.len() as u32).to_le_bytes();
        let (tag, len) = match (text.is_ascii(), text.len() < 256) {
            (true, true) => (short, &len[..1]),
            (true, false) => (ascii, &len[..]),
            (false, _) => (unicode, &len[..]),
        };
        [&[tag | self.tag & Self::REFERRED], len, text.as_bytes()].concat()
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_whole_folders_are_replaced() {
        let text = super::replace_folder("#!/src/bin '/src' /src2 /usr/src", "/src", "/app");
        assert_eq!(text, "#!/app/bin '/app' /src2 /usr/src");
    }
}
