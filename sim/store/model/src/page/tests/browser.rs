//! The page as a browser shows it.

use std::path::Path;

use serde_json::Value;
use starling_tests::browser::{self, Browser};

use crate::plan::ClusterPlan;

use super::{lost_write, page};

/// Uses the page as a reader does, and leaves what it saw in the page's body.
const READER: &str = r#"<script>
const seen = { state: root.dataset.state, title: document.querySelector("h1").textContent };
const look = () => ({
  length: diagram.to - diagram.from,
  events: diagram.shown.length,
  picture: diagram.canvas.toDataURL(),
});
const press = name =>
  [...document.querySelectorAll("button")].find(button => button.textContent === name).click();
const flip = name =>
  [...document.querySelectorAll("label")].find(label => label.textContent === name).click();
press("Whole run");
seen.whole = look();
press("+");
seen.zoomed = look();
press("Whole run");
flip("copies");
seen.filtered = look();
flip("copies");
seen.again = look();
document.body.replaceChildren(JSON.stringify(seen));
</script>"#;

/// The text of the page's body after its scripts have run.
fn body(program: &Path, page: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("page.html");
    std::fs::write(&file, page).unwrap();
    let body = Browser::open_file(program, &file).value("document.body.innerHTML");
    body.as_str().unwrap().to_owned()
}

#[test]
fn a_reader_sees_the_sentence_and_the_diagram_zooms_and_filters() {
    let Some(browser) = browser::find() else { return };
    let plan = ClusterPlan::draw(1);
    let page = page(&plan, &lost_write(&plan)).replace("</body>", &format!("{READER}</body>"));
    let body = body(&browser, &page);
    let seen: Value = serde_json::from_str(&body).unwrap_or_else(|_| panic!("{body}"));
    assert_eq!(seen["state"], "ready");
    assert_eq!(seen["title"], "The acked write v9 of key b/k was lost.");
    let [whole, zoomed, filtered, again] =
        ["whole", "zoomed", "filtered", "again"].map(|name| &seen[name]);
    assert_eq!(zoomed["length"].as_f64(), whole["length"].as_f64().map(|length| length / 2.0));
    assert!(filtered["events"].as_u64() < whole["events"].as_u64());
    assert_ne!(zoomed["picture"], whole["picture"]);
    assert_ne!(filtered["picture"], whole["picture"]);
    assert_eq!(again, whole);
}
