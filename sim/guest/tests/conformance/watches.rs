//! inotify.

use std::fs;

use libc::*;

use crate::{Row, error};

/// Asserts the watch, the mask and the name of each event that waits. Returns their cookies.
#[track_caller]
fn expect(inotify: i64, expected: &[(i64, u32, &str)]) -> Vec<u32> {
    let (mut bytes, mut found, mut cookies) = ([0u8; 1_024], Vec::new(), Vec::new());
    let len = call!(SYS_read, inotify, bytes.as_mut_ptr(), bytes.len()).max(0) as usize;
    let mut rest = &bytes[..len];
    while let Some(head) = rest.split_off(..16) {
        let [watch, mask, cookie, len] =
            [0, 1, 2, 3].map(|at| u32::from_ne_bytes(head.as_chunks().0[at]));
        let name = str::from_utf8(rest.split_off(..len as usize).unwrap()).unwrap();
        found.push((i64::from(watch), mask, name.trim_end_matches('\0')));
        cookies.push(cookie);
    }
    assert_eq!(found, expected);
    cookies
}

pub(crate) const ROWS: &[Row] = &[
    ("a watch on a folder tells what happens to its entries", || {
        let own = call!(SYS_inotify_init1, IN_NONBLOCK);
        let watch = call!(SYS_inotify_add_watch, own, c".".as_ptr(), IN_ALL_EVENTS);
        fs::File::create_new("a").and_then(|file| file.set_len(1).and(file.set_len(2))).unwrap();
        expect(
            own,
            &[IN_CREATE, IN_OPEN, IN_MODIFY, IN_CLOSE_WRITE].map(|mask| (watch, mask, "a")),
        );
        fs::read("a").unwrap();
        call!(SYS_chmod, c"a".as_ptr(), 0o600);
        expect(
            own,
            &[IN_OPEN, IN_ACCESS, IN_CLOSE_NOWRITE, IN_ATTRIB].map(|mask| (watch, mask, "a")),
        );
        fs::rename("a", "b").unwrap();
        let cookies = expect(own, &[(watch, IN_MOVED_FROM, "a"), (watch, IN_MOVED_TO, "b")]);
        assert!(cookies[0] != 0 && cookies[0] == cookies[1]);
        fs::create_dir("c").and(fs::remove_file("b")).unwrap();
        assert_eq!(call!(SYS_read, own, [0u8; 8].as_mut_ptr(), 8), error(EINVAL));
        assert_eq!([(); 2].map(|()| call!(SYS_inotify_rm_watch, own, watch)), [0, error(EINVAL)]);
        expect(
            own,
            &[(watch, IN_CREATE | IN_ISDIR, "c"), (watch, IN_DELETE, "b"), (watch, IN_IGNORED, "")],
        );
    }),
    ("a watch follows its file, and ends with it", || {
        let (own, open) = (call!(SYS_inotify_init), fs::File::create("a").unwrap());
        let add =
            |path: &std::ffi::CStr, mask| call!(SYS_inotify_add_watch, own, path.as_ptr(), mask);
        let watch = add(c"a", IN_MOVE_SELF | IN_DELETE_SELF);
        assert_eq!(add(c"a", IN_ATTRIB | IN_MASK_ADD), watch);
        assert_eq!(
            [add(c"a", IN_OPEN | IN_ONLYDIR), add(c"z", IN_OPEN)],
            [ENOTDIR, ENOENT].map(error)
        );
        fs::rename("a", "b").and(fs::write("new", "")).and(fs::rename("new", "b")).unwrap();
        expect(own, &[(watch, IN_MOVE_SELF, ""), (watch, IN_ATTRIB, "")]);
        drop(open);
        expect(own, &[(watch, IN_DELETE_SELF, ""), (watch, IN_IGNORED, "")]);
        fs::create_dir("c").unwrap();
        let (folder, once) = (add(c"c", IN_DELETE_SELF), add(c"b", IN_MODIFY | IN_ONESHOT));
        fs::remove_dir("c").and(fs::write("b", "x")).unwrap();
        expect(
            own,
            &[
                (folder, IN_DELETE_SELF, ""),
                (folder, IN_IGNORED, ""),
                (once, IN_MODIFY, ""),
                (once, IN_IGNORED, ""),
            ],
        );
    }),
];
