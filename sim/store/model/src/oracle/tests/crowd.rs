//! Both ends of the time in which a client in a crowd must be served.

use super::data::verdict;
use super::notation::parse;
use crate::evidence::crowd::Request;
use crate::machine::NodeNo;

#[test]
fn a_request_ends_in_its_window_with_its_status() {
    for (status, end_ns, expected) in [
        (404, 9, "violation"),
        (404, 10, "ok"),
        (404, 20, "ok"),
        (404, 21, "violation"),
        (304, 15, "violation"),
    ] {
        let (mut run, what, node) = (parse(""), String::new(), NodeNo(1));
        run.crowd.push(Request { what, node, wanted: &[404], status, end_ns, window_ns: (10, 20) });
        assert_eq!(verdict(&run, "crowd"), expected, "{status} at {end_ns}");
    }
}
