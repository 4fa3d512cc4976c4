//! The player as a browser shows it.

use serde_json::{Value, json};
use starling_tests::browser::{self, Browser};

use super::player;

/// Moves the slider of a film to its end, and leaves what it saw in the page's body.
const VIEWER: &str = r#"<script>
const seen = [byId("what").textContent];
const slider = document.querySelector("input[type=range]");
slider.value = slider.max;
slider.dispatchEvent(new Event("input"));
seen.push(byId("what").textContent, document.querySelector("output").textContent);
document.body.replaceChildren(JSON.stringify(seen));
</script>"#;

#[test]
fn the_page_of_a_node_plays_a_film() {
    let Some(browser) = browser::find() else { return };
    let picture = |at_ms: u64, findings: Value| {
        let node = json!({"name": "n1", "http": "", "holds_data": true, "health": "up",
            "since_ms": 5, "answers": "report", "reads": null, "writes": null});
        let ring = json!({"number": 1, "copies": 1, "partitions": 8, "open": false, "still_ms": 0});
        let overview = json!({"cluster": "sim", "node": "n1", "version": "1", "age_ms": 0,
            "findings": findings, "ring": ring, "nodes": [node]});
        json!({"at_ms": at_ms, "overview": overview})
    };
    let wrong = json!([{"what": "n1 </script> is full", "since_ms": 9, "todo": "Wait."}]);
    let page = player(&[picture(1_000, json!([])), picture(2_500, wrong)]).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("page.html");
    std::fs::write(&file, page.replace("</body>", &format!("{VIEWER}</body>"))).unwrap();
    let body = Browser::open_file(&browser, &file).value("document.body.innerHTML");
    assert_eq!(
        body.as_str().unwrap().trim(),
        r#"["All is well","n1 &lt;/script&gt; is full","2.5 s"]"#
    );
}
