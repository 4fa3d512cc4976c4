//! Listings of a queue: a few live keys among many deleted ones.

use serde_json::{Value, json};
use starling::runtime::task;

use super::Processes;
use super::linearizable::send;

#[test]
fn each_page_reaches_the_next_live_key_and_skips_none() {
    task::block_on(1, async {
        let processes = Processes::start_each(&["replication: {n: 1}"]).await;
        let node = processes.http[0];
        let name = |number: u32| format!("{{q}}{number:04}");
        let live = [300, 301, 450];
        let put = |number| json!({"put": {"bucket": "q", "key": name(number), "value": 1}});
        let delete = |number| json!({"delete": {"bucket": "q", "key": name(number)}});
        let deletes: Value = (0..500).filter(|number| !live.contains(number)).map(delete).collect();
        for ops in [(0..500).map(put).collect(), deletes] {
            assert_eq!(
                send(node, "POST /v1/batch", "", &json!({"ops": ops}).to_string()).await.0,
                200
            );
        }
        for (query, expected) in [
            ("&prefix=%7Bq%7D", live),
            ("&prefix=%7Bq%7D&reverse=true", [450, 301, 300]),
            ("", live),
        ] {
            let (mut found, mut pages, mut start) = (Vec::new(), 0, Some(String::new()));
            while let Some(from) = start {
                let (_, page, _) =
                    send(node, &format!("GET /v1/kv/q?limit=1{query}{from}"), "", "").await;
                let items = page["items"].as_array().unwrap();
                assert!(items.len() <= 1, "{page}");
                found.extend(items.iter().map(|item| item["key"].clone()));
                start = page["next"].as_str().map(|next| format!("&start={next}"));
                pages += 1;
            }
            assert_eq!(found, expected.map(name), "{query}");
            // On a busy machine, a page of a whole bucket may end at its time limit.
            assert!(pages <= if query.is_empty() { 20 } else { 4 }, "{pages} pages for {query}");
        }
    })
    .unwrap();
}
