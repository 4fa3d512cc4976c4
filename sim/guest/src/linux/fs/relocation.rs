//! Shows a mounted virtual environment of Python as if it had been made where the guest sees it.
//!
//! Its settings, its scripts and its editable packages have real paths in their text. Those would
//! lead Python back to a folder whose name differs between hosts.

use std::path::Path;

use starling_world::fence;

use crate::host_files;
use crate::internal::Mount;

const SETTINGS: &str = "pyvenv.cfg";

/// Installers write only short files of these kinds.
const BYTES_MAX: u64 = 64 << 10;

/// The text that a guest reads in the `real` file. `None`: it reads the file as it is.
pub(super) fn text(mounts: &[Mount], real: &Path) -> Option<String> {
    let environment = environment_of(real)?;
    let bytes = fence::lifted(|| {
        let is_short =
            host_files::status(real).is_ok_and(|own| own.is_file() && own.len <= BYTES_MAX);
        (is_short && host_files::is_file(&environment.join(SETTINGS)))
            .then(|| host_files::read(real))
    });
    let mut text = String::from_utf8(bytes?.ok()?).ok()?;
    // A volume may cover the target of another mount.
    let is_in_effect = |one: &&Mount| {
        Mount::resolve(mounts, &one.target).is_some_and(|(_, real)| real == one.source)
    };
    for mount in mounts.iter().filter(|one| !one.is_volume).filter(is_in_effect) {
        text = replace_folder(&text, mount.source.to_str()?, mount.target.to_str()?);
    }
    Some(text)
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

#[cfg(test)]
mod tests {
    #[test]
    fn only_whole_folders_are_replaced() {
        let text = super::replace_folder("#!/src/bin '/src' /src2 /usr/src", "/src", "/app");
        assert_eq!(text, "#!/app/bin '/app' /src2 /usr/src");
    }
}
