//! The page of a node, as a person uses it.

use starling_tests::browser::{self, Browser};

use super::*;

#[test]
fn page_names_a_dead_node_and_settles_a_conflict_by_clicks() {
    let Some(program) = browser::find() else { return };
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        let address = processes.http[0];
        let mut page = Browser::open(&program, &format!("http://{address}/"));
        until("all is well", async || match page.text("what") {
            what if what == "All is well" => Ok(()),
            what => Err(what + &page.text("todo")),
        })
        .await;

        // Two writers that have not seen each other.
        let mut client = Client::new(address);
        for value in [r#"["milk"]"#, r#"["eggs", 1.50]"#] {
            let put =
                client.send(Request::put("/v1/kv/cart/7?ttl=9000", value), soon()).await.unwrap();
            assert_eq!(put.status, 200);
        }
        let both = client.send(Request::get("/v1/kv/cart/7"), soon()).await.unwrap();
        let both: serde_json::Value = serde_json::from_slice(&both.body).unwrap();
        let markup = "/v1/kv/cart/%3Cb%3Ex?w=all";
        assert_eq!(client.send(Request::put(markup, "1"), soon()).await.unwrap().status, 200);
        for (list, button, shown) in [
            ("buckets", ("main", "List buckets"), "cart 2 keys"),
            ("keys", ("#buckets", "cart"), "<b>x"),
        ] {
            assert!(page.click(button.0, button.1));
            until(&format!("the page lists {list}"), async || match page.text(list) {
                text if text.contains(shown) => Ok(()),
                text => Err(text + &page.text("told")),
            })
            .await;
        }
        page.enter("key", "7");
        assert!(page.click("#find", "Look it up"));
        until("both values are shown, and three copies", async || {
            let shown = page.text("answer") + &page.text("copies");
            let is_whole = shown.contains("2 writes") && shown.matches("eggs").count() >= 2;
            if is_whole { Ok(()) } else { Err(shown) }
        })
        .await;
        // The later write is the second one.
        assert!(page.click("#answer .card:nth-child(2)", "Keep this value"));
        until("the conflict is settled", async || match page.text("told") {
            told if told.starts_with("Settled") => Ok(()),
            told => Err(told),
        })
        .await;
        let read = client.send(Request::get("/v1/kv/cart/7"), soon()).await.unwrap();
        assert_eq!((read.status, &read.body[..]), (200, &br#"["eggs", 1.50]"#[..]));
        assert_eq!(both["siblings"][1]["expires_at"], read.expires_at.unwrap());

        // What the page shows and drafts has the stored numbers and names.
        let fields = r#""__proto__":{"a":[]},"n":[1e400,-0,1234567890.123456789],"s":"\ud800,\"]""#;
        let deep = "[".repeat(5000) + &"]".repeat(5000);
        for (one, other, draft) in [
            (&*format!("{{{fields}}}"), r#"{"b": 1.0}"#, &*format!(r#"{{{fields},"b":1.0}}"#)),
            ("[9007199254740993,1]", "[1, 1e-400]", "[9007199254740993,1,1e-400]"),
            (&deep, "[]", &deep),
        ] {
            let values = serde_json::json!([{"text": one}, {"text": other}]);
            assert_eq!(page.value(&format!("merged({values})")), draft);
            assert_eq!(page.value(&format!(r"pretty({values}[0].text).replace(/\s/g, '')")), one);
        }

        // The page looks every 2 s, so it names the node within 6 s if its third look does.
        processes.kill(2);
        let looks = page.value("samples.length").as_u64().unwrap();
        until("the page names the dead node", async || match page.text("what") {
            what if what.contains("n2 ") && what.ends_with("cannot lose another node") => Ok(()),
            what => Err(what),
        })
        .await;
        let looks = page.value("samples.length").as_u64().unwrap() - looks;
        assert!(looks <= 3, "{looks} looks");
    })
    .unwrap();
}
