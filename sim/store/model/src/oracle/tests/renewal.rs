//! Histories with PATCH. Each begins with a value that lives for 500 ms.

use super::notation::parse;
use super::points;

#[test]
fn renewal_changes_the_lifetime_and_nothing_else() {
    for (expected, text) in [
        (&[][..], "b: patch t5000 => acked \n c: get @900-905 => 1"),
        (&[1], "b: patch t5000 => acked \n c: get @900-905 => gone"),
        (&[], "b: patch t5000 => acked \n c: get r1 @900-905 => gone"),
        (&[1], "b: patch t5000 => acked \n c: get from b r1 @900-905 => gone"),
        (&[4], "b: patch t5000 => acked \n c: get r1 @6000-6005 => 1"),
        (&[4], "b: patch t5000 => refused 404 \n c: get @900-905 => 1"),
        (&[4], "b: patch t50 => acked \n c: get @300-305 => 1"),
        (&[], "b: patch t50 => acked \n c: get @300-305 => gone"),
        (&[], "b: patch t5000 => acked \n c: patch t50 => acked \n d: get @900-905 => 1"),
        (&[4, 6], "b: patch t5000 => acked \n c: del from a => acked \n d: get => 1"),
        (&[], "b: patch t5000 => acked \n c: del from b => acked \n d: get => gone"),
    ] {
        let found = points(&parse(&format!("a: put 1 t500 => acked \n {text}")));
        assert_eq!(found, expected, "{text}");
    }
}
