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

/// Lets a test fail or hold the page's requests. `rules` has an action for parts of their paths.
const UNRELIABLE_FETCH: &str = r#"
  window.rules = {};
  window.held = [];
  window.writes = 0;
  const real = window.fetch;
  window.fetch = async (path, options) => {
    const rule = Object.entries(rules).find(([part]) => path.includes(part))?.[1];
    if (path.startsWith("/v1/kv/")) writes += 1;
    if (rule === "fail") throw new TypeError("no connection");
    const response = await real(path, options);
    if (rule === "lose") throw new TypeError("no response");
    if (rule === "hold") await new Promise(release => held.push(release));
    return response;
  };
"#;

async fn until_true(page: &mut Browser, expression: &str) {
    until(expression, async || {
        if page.value(expression) == true {
            return Ok(());
        }
        Err(page.text("answer") + &page.text("told"))
    })
    .await;
}

async fn until_shown(page: &mut Browser, id: &str, part: &str) {
    until_true(page, &format!("byId('{id}').innerText.includes('{part}')")).await;
}

fn look_up(page: &mut Browser, key: &str) {
    page.value(&format!("byId('bucket').value = 'b'; byId('key').value = '{key}'"));
    assert!(page.click("#find", "Look it up"));
}

#[test]
fn page_acts_on_the_key_that_it_shows_whatever_requests_fail_or_overlap() {
    let Some(program) = browser::find() else { return };
    task::block_on(1, async {
        let processes = Processes::start_each(&["replication: {n: 1}"]).await;
        let mut client = Client::new(processes.http[0]);
        for key in ["one", "two", "three", "four", "gone"] {
            for value in ["1", "2"] {
                client.send(Request::put(format!("/v1/kv/b/{key}"), value), soon()).await.unwrap();
            }
        }
        let page = &mut Browser::open(&program, &format!("http://{}/", processes.http[0]));
        until_shown(page, "about", "n0").await;
        page.value(UNRELIABLE_FETCH);
        let keep = |page: &mut Browser| page.click("#answer", "Keep this value");

        // After a failed lookup and during a slow one, the earlier key has no buttons.
        page.value("rules = {'copies/b/two': 'fail', 'copies/b/three': 'hold'}");
        for other in ["two", "three"] {
            look_up(page, "one");
            until_shown(page, "answer", "b/one").await;
            look_up(page, other);
            assert!(!keep(page), "{other}");
        }

        // The slow response does not replace a later one.
        until_true(page, "held.length === 1").await;
        look_up(page, "one");
        until_shown(page, "answer", "b/one").await;
        page.value("held.pop()(); rules = {'kv/b/one': 'hold'}");
        assert!(keep(page));

        // A second click writes nothing, and a slow write does not bring its key back.
        keep(page);
        until_true(page, "held.length === 1").await;
        look_up(page, "two");
        until_shown(page, "answer", "b/two").await;
        page.value("held.pop()()");
        until_shown(page, "told", "b/one was written").await;
        assert!(page.text("answer").contains("b/two"));
        assert_eq!(page.value("writes"), 1);

        // A write is not called a failure if only its response or the next read is lost.
        page.value("rules = {'kv/b/two': 'lose'}");
        assert!(keep(page));
        until_shown(page, "told", "may have taken effect. This is what the key has now").await;
        assert!(page.text("answer").contains("The answer"));
        look_up(page, "three");
        until_shown(page, "answer", "b/three").await;
        page.value("rules = {'copies/b/three': 'fail'}");
        assert!(keep(page));
        until_shown(page, "told", "b/three was written. It cannot be read now").await;

        // A key whose kept value is a deletion is not "settled" with one value.
        let read = client.send(Request::get("/v1/kv/b/gone"), soon()).await.unwrap();
        let delete = Request::delete("/v1/kv/b/gone").with_context(read.context.clone());
        client.send(delete, soon()).await.unwrap();
        let put = Request::put("/v1/kv/b/gone", "3").with_context(read.context);
        client.send(put, soon()).await.unwrap();
        look_up(page, "gone");
        until_shown(page, "answer", "b/gone").await;
        assert!(page.click("#answer", "Keep it deleted"));
        until_shown(page, "told", "The key is deleted").await;

        for (key, status) in [("one", 200), ("two", 200), ("three", 200), ("four", 300)] {
            let read = client.send(Request::get(format!("/v1/kv/b/{key}")), soon()).await.unwrap();
            assert_eq!(read.status, status, "{key}");
        }
    })
    .unwrap();
}
