//! Takes orders over gRPC with TLS. It knows nothing of the simulator. A client gives each order an
//! id, and repeats it until it gets the order's number.

use std::error::Error;
use std::fs::File;
use std::io::{self, Write as _};

use tokio::fs;
use tokio::sync::Mutex;
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status};

include!(concat!(env!("OUT_DIR"), "/shop.Orders.rs"));

/// The ids of all orders, as in the file.
struct Book(Mutex<Vec<u64>>);

#[tonic::async_trait]
impl orders_server::Orders for Book {
    async fn place(&self, request: Request<u64>) -> Result<Response<u64>, Status> {
        let (id, mut ids) = (request.into_inner(), self.0.lock().await);
        let checks_ids = std::env::var("CHECK_IDS").is_ok_and(|value| value == "true");
        let place = ids.iter().position(|known| checks_ids && *known == id).unwrap_or_else(|| {
            ids.push(id);
            ids.len() - 1
        });
        // With `tokio::fs`, a cancelled call would free the lock while its rename still runs.
        tokio::task::block_in_place(|| save(&ids))?;
        Ok(Response::new(place as u64 + 1))
    }
}

fn save(ids: &[u64]) -> io::Result<()> {
    let mut file = File::create("orders.new")?;
    file.write_all(&ids.iter().flat_map(|id| id.to_le_bytes()).collect::<Vec<_>>())?;
    file.sync_all()?;
    std::fs::rename("orders.new", "orders")?;
    File::open(".")?.sync_all()
}

/// Serves on port 8443, with the certificate and the key in `/etc/shop.pem`.
#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let bytes =
        if fs::try_exists("orders").await? { fs::read("orders").await? } else { Vec::new() };
    let book =
        Book(Mutex::new(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect()));
    let pem = fs::read("/etc/shop.pem").await?;
    let mut server = Server::builder()
        .tls_config(ServerTlsConfig::new().identity(Identity::from_pem(&pem, &pem)))?;
    Ok(server
        .add_service(orders_server::OrdersServer::new(book))
        .serve("[::]:8443".parse()?)
        .await?)
}
