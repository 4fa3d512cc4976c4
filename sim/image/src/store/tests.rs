//! What layers mean, and which ones are refused. `starling-test` has the tests with real tools.

use serde_json::json;
use tar::{EntryType, Header};

use super::*;

/// A tar of words such as `folder/`, `file=text`, `link>target` and `hard~other`.
fn layer(words: &str) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for word in words.split(' ') {
        let (path, rest) = word.split_once(['=', '>', '~']).unwrap_or((word, ""));
        let mut header = match word[path.len()..].chars().next() {
            Some('>') => header(path, EntryType::Symlink, 0),
            Some('~') => header(path, EntryType::Link, 0),
            None if path.ends_with('/') => header(path, EntryType::Directory, 0),
            _ => header(path, EntryType::Regular, rest.len() as u64),
        };
        header.set_link_name_literal(rest).unwrap();
        header.set_cksum();
        archive.append(&header, &rest.as_bytes()[..header.size().unwrap() as usize]).unwrap();
    }
    archive.into_inner().unwrap()
}

fn header(path: &str, kind: EntryType, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(0o644);
    header.set_cksum();
    header
}

fn import(
    store: &Store,
    layers: &[Vec<u8>],
    packed: impl Fn(&[u8]) -> Vec<u8>,
) -> io::Result<Image> {
    let ids = Vec::from_iter(layers.iter().map(|one| digest::of(one)));
    let rootfs = json!({ "type": "layers", "diff_ids": ids });
    let own = json!({ "Cmd": null, "Healthcheck": { "Test": ["CMD", "a"], "Retries": 2 } });
    let config = json!({ "os": "linux", "architecture": "amd64", "rootfs": rootfs, "config": own })
        .to_string();
    let open = |one: &Vec<u8>, _: Progress<'_>| Ok(Box::new(io::Cursor::new(packed(one))) as _);
    manifest::assemble(
        store,
        digest::of(config.as_bytes()),
        config.as_bytes(),
        layers,
        open,
        &|_| {},
    )
}

/// The files and links of the merged layers, in the words of [`layer`], or else the error.
fn merged(layers: &[Vec<u8>], packed: impl Fn(&[u8]) -> Vec<u8>) -> String {
    fn words(files: &Path, path: &Path, entry: &Entry) -> Vec<String> {
        match &entry.kind {
            Kind::Folder(all) => all
                .iter()
                .flat_map(|(name, one)| {
                    words(files, &path.join(name.escape_ascii().to_string()), one)
                })
                .collect(),
            Kind::File(name, _) => vec![format!(
                "{}={}",
                path.display(),
                std::fs::read_to_string(files.join(name)).unwrap()
            )],
            Kind::Link(text) => vec![format!("{}>{}", path.display(), text.escape_ascii())],
            Kind::Fifo => Vec::new(),
        }
    }
    let folder = tempfile::tempdir().unwrap();
    let image = import(&Store::open(folder.path()).unwrap(), layers, packed);
    image.map_or_else(
        |error| error.to_string(),
        |image| words(&image.files, "".as_ref(), &image.root).join(" "),
    )
}

#[test]
fn later_layers_replace_remove_and_follow_links_within_the_root() {
    for (layers, expected) in [
        (["./a/b=1 /a/c=2", "./ a/ a/b=3"], "a/b=3 a/c=2"),
        (["a/b=1 c=2 d=3", ".wh.a c=4 .wh.c .wh.none"], "c=4 d=3"),
        (["a/b/c=1 e=2", "a/b/d=3 a/.wh..wh..opq"], "a/b/d=3 e=2"),
        (["a/b=1 c=2", "a=3 c/ c/d=4"], "a=3 c/d=4"),
        (["a=1 b~a", "c~./b a=2"], "a=2 b=1 c=1"),
        (["l>/usr m>../../..", "l/a=1 m/b=2"], "b=2 l>/usr m>../../.. usr/a=1"),
        (["a/b=1 l>a", "l/ l/.wh..wh..opq l/c=2"], "a/b=1 l/c=2"),
    ] {
        assert_eq!(merged(&layers.map(layer), <[u8]>::to_vec), expected);
    }
}

#[test]
fn a_bad_layer_is_refused_with_its_cause() {
    let huge = |kind| [header("a", kind, 17 << 30).as_bytes(), &vec![b'a'; 2 << 20][..]].concat();
    for (bad, cause) in [
        (layer("a/../../b=1"), "layer 1 of 1: the path a/../../b leaves the root"),
        (layer("a~../b"), "leaves the root"),
        (layer("a~/etc/passwd"), "which is no file"),
        (layer("a>a a/b=1"), "40 links"),
        (layer("a=1 a/b=2"), "its folder is a file"),
        (layer(".=1"), "the root is no folder"),
        (layer("a=123")[..513].to_vec(), "no whole tar"),
        (huge(EntryType::Regular), "limit of 16 GiB"),
        (huge(EntryType::GNULongName), "limit of 1 MiB"),
    ] {
        let told = merged(&[bad], <[u8]>::to_vec);
        assert!(told.contains(cause), "{cause}: {told}");
    }
    assert!(merged(&[layer("a=1")], |_| layer("a=2")).contains("wrong digest"));
    assert!(merged(&vec![layer("a=1"); 257], <[u8]>::to_vec).contains("256 layers"));
}

#[test]
fn a_layer_may_have_many_frames_of_zstd() {
    let frame = |part: &[u8]| {
        let packed =
            ruzstd::encoding::compress_to_vec(part, ruzstd::encoding::CompressionLevel::Fastest);
        [&packed[..], b"\x50\x2a\x4d\x18\x04\0\0\0skip"].concat()
    };
    assert_eq!(
        merged(&[layer("a=1 b=2")], |tar| tar.chunks(700).flat_map(frame).collect()),
        "a=1 b=2"
    );
}

#[test]
fn a_cached_layer_is_read_again_only_if_a_file_was_cut() {
    let (folder, layers) = (tempfile::tempdir().unwrap(), [layer("a=1")]);
    let store = Store::open(folder.path()).unwrap();
    import(&store, &layers, <[u8]>::to_vec).unwrap();
    let image = import(&store, &layers, |_| panic!("it is in the cache")).unwrap();
    std::fs::write(store.path("files", &digest::of(b"1")).unwrap(), "").unwrap();
    assert!(store.get(&image.digest).is_none());
    import(&store, &layers, <[u8]>::to_vec).unwrap();
    assert!(store.get(&image.digest).is_some());
}

#[test]
fn only_loopback_may_speak_plain_http() {
    let hosts =
        ["localhost:5000", "127.0.0.1", "localhost.example.com", "127.0.0.1.example.com:80"];
    assert_eq!(hosts.map(registry::may_be_plain), [true, true, false, false]);
}

#[test]
fn a_health_check_has_the_defaults_of_docker() {
    let folder = tempfile::tempdir().unwrap();
    let config = import(&Store::open(folder.path()).unwrap(), &[], <[u8]>::to_vec).unwrap().config;
    assert_eq!((&*config.health_test.join(" "), config.healthy_within.as_secs()), ("CMD a", 60));
}
