//! The Rust example of the clients' README.
#![expect(clippy::print_stdout, reason = "the example prints the cart")]
#![expect(dead_code, reason = "its `main` needs nodes at fixed ports")]

use starling_client::{Bucket, Error, Options, Store, merges};

async fn add(carts: &Bucket, user: &str, product: &str, quantity: u64) -> Result<(), Error> {
    let change = |mut cart: std::collections::BTreeMap<String, u64>| {
        *cart.entry(product.to_owned()).or_default() += quantity;
        cart
    };
    let cart = carts.update(user, change, &merges::Cart).await?;
    println!("{cart:?}");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let nodes = ["http://127.0.0.1:8001", "http://127.0.0.1:8002", "http://127.0.0.1:8003"];
    let carts = Store::new(&nodes, Options::default())?.bucket("cart");
    add(&carts, "ada", "milk", 2).await?;
    add(&carts, "ada", "eggs", 6).await
}

#[test]
fn example_adds_to_a_cart() {
    starling::runtime::task::block_on(1, async {
        let node = crate::Processes::start_each(&["replication: {n: 1}"]).await;
        let options = Options { timeout: std::time::Duration::from_secs(60), ..Options::default() };
        let store = Store::new(&[format!("http://{}", node.http[0])], options).unwrap();
        let carts = store.bucket("cart");
        add(&carts, "ada", "milk", 2).await.unwrap();
        add(&carts, "ada", "milk", 3).await.unwrap();
        let cart = carts.get("ada").await.unwrap().merged(&merges::Cart).unwrap();
        assert_eq!(cart["milk"], 5);
    })
    .unwrap();
}
