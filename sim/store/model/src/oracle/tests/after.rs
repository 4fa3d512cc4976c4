//! Reads that ask for all that their client has seen.

use super::notation::parse;
use super::points;

#[test]
fn a_read_after_a_token_knows_what_that_covers() {
    for (name, expected, text) in [
        ("its own write", &[][..], "a: put 1 => acked \n b: get from a r1 => 1 \n z: final => 1"),
        ("nothing", &[6], "a: put 1 => acked \n b: get from a r1 => none \n z: final => 1"),
        ("without a token", &[], "a: put 1 => acked \n b: get r1 => none \n z: final => 1"),
        (
            "another write instead",
            &[6],
            "a: put 1 => acked \n b: put 2 => acked 2/2 \n c: get from b r1 => 1 \n z: final => 1,2",
        ),
        (
            "what replaced it",
            &[],
            "a: put 1 => acked \n b: put 2 from a => acked \n c: get from a r1 => 2 \n z: final => 2",
        ),
    ] {
        assert_eq!(points(&parse(text)), expected, "{name}");
    }
}
